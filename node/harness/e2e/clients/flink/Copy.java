import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;

/** Prints the changes of a table that Flink keeps from a topic in Debezium's format: java Copy BROKER TOPIC */
public class Copy {
  public static void main(String[] args) throws Exception {
    TableEnvironment flink = TableEnvironment.create(EnvironmentSettings.inStreamingMode());
    flink.getConfig().set("parallelism.default", "1").set("table.exec.source.cdc-events-duplicate", "true");
    for (String name : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host", "taskmanager.host"}) {
      flink.getConfig().set(name, "127.0.0.1");
    }
    flink.executeSql("""
        CREATE TABLE source (p INT, c INT, v INT, w INT, PRIMARY KEY (p, c) NOT ENFORCED) WITH (
          'connector' = 'kafka', 'properties.bootstrap.servers' = '%s', 'topic' = '%s', 'scan.startup.mode' = 'earliest-offset',
          'key.format' = 'json', 'key.fields' = 'p;c', 'value.format' = 'debezium-json', 'value.fields-include' = 'EXCEPT_KEY')
        """.formatted(args[0], args[1]));
    flink.executeSql("CREATE TABLE copy (p INT, c INT, v INT, w INT) WITH ('connector' = 'print')");
    flink.executeSql("INSERT INTO copy SELECT * FROM source").await();
  }
}
