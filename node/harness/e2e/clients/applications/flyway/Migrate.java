import org.flywaydb.core.Flyway;

/** Migrates a database, cleans it, and migrates it again. The arguments are a JDBC URL and the folder of the scripts. */
public class Migrate {
    public static void main(String[] args) {
        Flyway flyway = Flyway.configure().dataSource(args[0], "postgres", "").locations("filesystem:" + args[1]).cleanDisabled(false).load();
        flyway.migrate();
        flyway.validate();
        flyway.clean();
        flyway.migrate();
    }
}
