import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.FileOutputStream;
import java.io.FileReader;
import java.io.PrintStream;
import java.util.Properties;

/** Capture PROPERTIES OUTPUT: appends the events of Debezium's embedded engine to a file, until SIGTERM. */
public class Capture {
    public static void main(String[] arguments) throws Exception {
        var properties = new Properties();
        properties.load(new FileReader(arguments[0]));
        var output = new PrintStream(new FileOutputStream(arguments[1], true), true, "UTF-8");
        var engine = DebeziumEngine.create(Json.class)
            .using(properties)
            .notifying(event -> output.println(event.value()))
            .build();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            try {
                engine.close();
            } catch (Exception error) {
                error.printStackTrace();
            }
        }));
        engine.run();
        System.exit(1);
    }
}
