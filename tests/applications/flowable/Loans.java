import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.flowable.engine.HistoryService;
import org.flowable.engine.ProcessEngine;
import org.flowable.engine.ProcessEngineConfiguration;
import org.flowable.engine.history.HistoricProcessInstanceQuery;

/** Starts, edits, completes, lists and deletes process instances. Arguments: URL USER PASSWORD install|use */
public class Loans {
    static final int LOANS = 30;
    static final int APPROVED = 20;

    static ProcessEngine engine;
    static HistoryService history;
    static final List<String> loans = new ArrayList<>();

    public static void main(String[] arguments) {
        startEngine(arguments).close();
        if (arguments[3].equals("install")) {
            return;
        }
        engine = startEngine(arguments);
        history = engine.getHistoryService();
        logIn();
        create();
        approve();
        list();
        delete();
        engine.close();
    }

    static ProcessEngine startEngine(String[] arguments) {
        return ProcessEngineConfiguration.createStandaloneProcessEngineConfiguration()
            .setJdbcDriver("com.mysql.cj.jdbc.Driver")
            .setJdbcUrl(arguments[0])
            .setJdbcUsername(arguments[1])
            .setJdbcPassword(arguments[2])
            .setDatabaseSchemaUpdate("true")
            .setHistory("full")
            .buildProcessEngine();
    }

    static void logIn() {
        var identities = engine.getIdentityService();
        var user = identities.newUser("ann");
        user.setPassword("secret");
        identities.saveUser(user);
        identities.saveGroup(identities.newGroup("clerks"));
        identities.createMembership("ann", "clerks");
        expect(true, identities.checkPassword("ann", "secret"));
        expect(false, identities.checkPassword("ann", "wrong"));
        identities.setAuthenticatedUserId("ann");
    }

    static void create() {
        engine.getRepositoryService().createDeployment().addClasspathResource("loan.bpmn").deploy();
        var runtime = engine.getRuntimeService();
        for (long number = 0; number < LOANS; number++) {
            Map<String, Object> variables = Map.of("amount", number, "contract", new byte[5000]);
            var id = runtime.startProcessInstanceByKey("loan", "L" + (100 + number), variables).getId();
            runtime.setVariable(id, "amount", 10 * number);
            runtime.setProcessInstanceName(id, "Loan " + number);
            loans.add(id);
        }
        // The variable of a task outside any process has no process instance id.
        var tasks = engine.getTaskService();
        tasks.saveTask(tasks.newTask("call"));
        tasks.setVariable("call", "phone", "1");
        tasks.setVariable("call", "phone", "2");
        tasks.complete("call");
    }

    static void approve() {
        var tasks = engine.getTaskService();
        expect(LOANS, tasks.createTaskQuery().taskCandidateUser("ann").count());
        for (var id : loans.subList(0, APPROVED)) {
            var task = tasks.createTaskQuery().processInstanceId(id).singleResult().getId();
            tasks.claim(task, "ann");
            tasks.addComment(task, id, "Approved");
            tasks.complete(task, Map.of("approved", true));
        }
        var jobs = engine.getManagementService();
        jobs.createJobQuery().list().forEach(job -> jobs.executeJob(job.getId()));
    }

    static void list() {
        expect(APPROVED, instances().finished().count());
        expect(LOANS, instances().involvedUser("ann").count());
        expect(LOANS, instances().processDefinitionKey("loan").list().size());
        expect(4, instances().variableValueGreaterThan("amount", 250L).count());
        var page = instances().includeProcessVariables().orderByProcessInstanceBusinessKey().desc();
        var amounts = page.listPage(2, 3).stream().map(loan -> loan.getProcessVariables().get("amount"));
        expect(List.of(270, 260, 250), amounts.toList());
        expect("Loan 7", instances().processInstanceId(loans.get(7)).singleResult().getName());
        expect(APPROVED, history.createHistoricActivityInstanceQuery().taskAssignee("ann").list().size());
        expect(7, history.createHistoricActivityInstanceQuery().processInstanceId(loans.get(7)).count());
        var total = history.createHistoricVariableInstanceQuery().variableName("total");
        expect(71, total.processInstanceId(loans.get(7)).singleResult().getValue());
        expect(2, history.createHistoricVariableInstanceQuery().taskId("call").singleResult().getValue());
        var task = history.createHistoricTaskInstanceQuery().processVariableValueEquals("amount", 70L);
        expect(71, task.includeProcessVariables().singleResult().getProcessVariables().get("total"));
        expect(APPROVED, history.createHistoricTaskInstanceQuery().processFinished().count());
    }

    static void delete() {
        engine.getRuntimeService().deleteProcessInstance(loans.get(LOANS - 1), "withdrawn");
        expect("withdrawn", instances().deleted().singleResult().getDeleteReason());
        history.deleteHistoricProcessInstance(loans.get(0));
        history.bulkDeleteHistoricProcessInstances(loans.subList(1, 4));
        history.deleteHistoricTaskInstance("call");
        instances().processInstanceBusinessKey("L104").deleteWithRelatedData();
        int left = LOANS - 5;
        expect(left, instances().count());
        expect(left, history.createHistoricActivityInstanceQuery().activityId("start").count());
        expect(left, history.createHistoricVariableInstanceQuery().variableName("amount").count());
    }

    static HistoricProcessInstanceQuery instances() {
        return history.createHistoricProcessInstanceQuery();
    }

    /** Compares as strings, so that the width of an integer does not matter. */
    static void expect(Object expected, Object actual) {
        if (!expected.toString().equals(String.valueOf(actual))) {
            throw new AssertionError("expected " + expected + ", but got " + actual);
        }
    }
}
