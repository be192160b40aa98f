import org.springframework.batch.core.BatchStatus;
import org.springframework.batch.core.Job;
import org.springframework.batch.core.JobParametersBuilder;
import org.springframework.batch.core.job.builder.JobBuilder;
import org.springframework.batch.core.launch.support.TaskExecutorJobLauncher;
import org.springframework.batch.core.repository.JobInstanceAlreadyCompleteException;
import org.springframework.batch.core.repository.JobRepository;
import org.springframework.batch.core.repository.support.JobRepositoryFactoryBean;
import org.springframework.batch.core.step.builder.StepBuilder;
import org.springframework.batch.item.file.builder.FlatFileItemReaderBuilder;
import org.springframework.core.io.ByteArrayResource;
import org.springframework.core.io.ClassPathResource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.init.ResourceDatabasePopulator;
import org.springframework.jdbc.support.JdbcTransactionManager;

/** Creates Spring Batch's schema and runs import jobs. Arguments: URL, user, password, number of jobs. */
public class Jobs {
    static final String SCHEMA = "org/springframework/batch/core/schema-mariadb.sql";
    static final String INPUT = "1\n2\n3\n4\n5\n6\n";
    static final int CHUNK_SIZE = 3;

    static JdbcTemplate database;
    static JdbcTransactionManager transactions;
    static JobRepository repository;

    public static void main(String[] arguments) throws Exception {
        var source = new DriverManagerDataSource(arguments[0], arguments[1], arguments[2]);
        new ResourceDatabasePopulator(new ClassPathResource(SCHEMA)).execute(source);
        database = new JdbcTemplate(source);
        database.execute("CREATE TABLE result (job INT NOT NULL, item INT NOT NULL)");
        transactions = new JdbcTransactionManager(source);
        var factory = new JobRepositoryFactoryBean();
        factory.setDataSource(source);
        factory.setTransactionManager(transactions);
        factory.afterPropertiesSet();
        repository = factory.getObject();

        for (long number = 0; number < Long.parseLong(arguments[3]); number++) {
            if (number % 10 == 0) {
                launch(number, BatchStatus.FAILED);
            }
            launch(number, BatchStatus.COMPLETED);
        }
        try {
            launch(0, BatchStatus.COMPLETED);
            throw new AssertionError("a completed job ran again");
        } catch (JobInstanceAlreadyCompleteException expected) {
            // The repository has found the instance by its parameters.
        }
    }

    static void launch(long number, BatchStatus outcome) throws Exception {
        var launcher = new TaskExecutorJobLauncher();
        launcher.setJobRepository(repository);
        launcher.afterPropertiesSet();
        var parameters = new JobParametersBuilder().addLong("number", number).addString("file", "input");
        var execution = launcher.run(job(number, outcome), parameters.toJobParameters());
        if (execution.getStatus() != outcome) {
            throw new AssertionError(execution.toString());
        }
    }

    /** A job that is to fail does so after writing its second chunk, where a restart continues. */
    static Job job(long number, BatchStatus outcome) {
        var reader = new FlatFileItemReaderBuilder<Integer>()
            .name("input")
            .resource(new ByteArrayResource(INPUT.getBytes()))
            .lineMapper((line, lineNumber) -> Integer.valueOf(line))
            .build();
        var step = new StepBuilder("copy", repository)
            .<Integer, Integer>chunk(CHUNK_SIZE, transactions)
            .reader(reader)
            .writer(chunk -> {
                for (int item : chunk) {
                    database.update("INSERT INTO result VALUES (?, ?)", number, item);
                }
                if (outcome == BatchStatus.FAILED && chunk.getItems().get(0) > CHUNK_SIZE) {
                    throw new IllegalStateException("planned failure");
                }
            })
            .build();
        return new JobBuilder("import", repository).start(step).build();
    }
}
