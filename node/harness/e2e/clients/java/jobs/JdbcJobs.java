import java.io.StringReader;
import java.math.BigDecimal;
import java.sql.*;
import java.time.*;
import java.time.format.DateTimeFormatter;
import java.util.*;
import java.util.concurrent.*;
import org.postgresql.PGConnection;
import org.postgresql.util.PGobject;

/** The ways of pgjdbc to write and read, for TestDriverValues. */
public final class JdbcJobs extends Jobs {
  private Connection text, binary, rewriting;

  public static void main(String[] args) throws Exception {
    new JdbcJobs().serve();
  }

  private JdbcJobs() {
    write.put("executeUpdate text", job -> singly(text, job, job.rows));
    write.put("executeUpdate binary", job -> singly(binary, job, job.rows));
    write.put("executeBatch text", job -> inBatch(text, job));
    write.put("executeBatch binary", job -> inBatch(binary, job));
    write.put("reWriteBatchedInserts", job -> inBatch(rewriting, job));
    write.put("threads", this::inThreads);
    write.put("COPY text", job -> text.unwrap(PGConnection.class).getCopyAPI()
        .copyIn("COPY " + job.table + " FROM STDIN", new StringReader(String.join("", job.texts))));
    read.put("executeQuery text", job -> query(text, job, 0));
    read.put("executeQuery binary", job -> query(binary, job, 0));
    read.put("fetch size text", job -> query(text, job, job.pageSize));
    read.put("fetch size binary", job -> query(binary, job, job.pageSize));
  }

  @Override
  void connect(Job job) throws SQLException {
    String url = "jdbc:postgresql://" + job.host + ":" + job.port + "/store?user=ann&sslmode=disable&";
    text = DriverManager.getConnection(url + "binaryTransfer=false");
    binary = DriverManager.getConnection(url + "prepareThreshold=-1");
    rewriting = DriverManager.getConnection(url + "reWriteBatchedInserts=true");
  }

  private void singly(Connection conn, Job job, List<List<Object>> rows) throws SQLException {
    try (PreparedStatement insert = conn.prepareStatement(job.insert())) {
      for (List<Object> row : rows) bind(insert, job, row).executeUpdate();
    }
  }

  private void inBatch(Connection conn, Job job) throws SQLException {
    try (PreparedStatement insert = conn.prepareStatement(job.insert())) {
      for (List<Object> row : job.rows) bind(insert, job, row).addBatch();
      insert.executeBatch();
    }
  }

  private void inThreads(Job job) throws Exception {
    ExecutorService pool = Executors.newFixedThreadPool(4);
    List<Future<?>> writes = new ArrayList<>();
    for (List<Object> row : job.rows) {
      writes.add(pool.submit(() -> {
        singly(rewriting, job, List.of(row));
        return null;
      }));
    }
    pool.shutdown();
    for (Future<?> write : writes) write.get();
  }

  private void query(Connection conn, Job job, int fetchSize) throws Exception {
    conn.setAutoCommit(fetchSize == 0); // the driver fetches in parts only in a transaction
    try (PreparedStatement select = conn.prepareStatement(job.statement)) {
      select.setFetchSize(fetchSize);
      select.setString(1, job.run);
      for (ResultSet rows = select.executeQuery(); rows.next(); ) {
        Map<String, Object> row = new HashMap<>();
        ResultSetMetaData columns = rows.getMetaData();
        for (int i = 1; i <= columns.getColumnCount(); i++) row.put(columns.getColumnLabel(i), fromDriver(rows, i));
        report(job, row);
      }
    } finally {
      conn.setAutoCommit(true);
    }
  }

  private static PreparedStatement bind(PreparedStatement insert, Job job, List<Object> row) throws SQLException {
    for (int i = 0; i < row.size(); i++) insert.setObject(i + 1, toDriver(insert.getConnection(), job.columns.get(i).type, row.get(i)));
    return insert;
  }

  private static Object toDriver(Connection conn, Type type, Object value) throws SQLException {
    if (value == null) return null;
    if (value instanceof List<?> list) {
      Type element = type.of.get(0);
      Object[] array = switch (element.kind) {
        case "text" -> new String[list.size()];
        case "int8" -> new Long[list.size()];
        default -> new Object[list.size()];
      };
      for (int i = 0; i < array.length; i++) array[i] = toDriver(conn, element, list.get(i));
      return conn.createArrayOf(element.kind, array);
    }
    String s = (String) value;
    return switch (type.kind) {
      case "text", "varchar" -> s;
      case "int2" -> Short.valueOf(s);
      case "int", "int4" -> Integer.valueOf(s);
      case "int8" -> Long.valueOf(s);
      case "float4" -> Float.valueOf(s);
      case "float8" -> Double.valueOf(s);
      case "numeric" -> new BigDecimal(s);
      case "bool" -> Boolean.valueOf(s);
      case "bytea" -> HexFormat.of().parseHex(s);
      case "uuid" -> UUID.fromString(s);
      case "date" -> LocalDate.parse(s);
      case "time" -> LocalTime.parse(s);
      case "timestamp" -> LocalDateTime.parse(s.replace(' ', 'T'));
      case "timestamptz" -> OffsetDateTime.parse(s.replace(' ', 'T'));
      default -> {
        PGobject object = new PGobject();
        object.setType(type.kind);
        object.setValue(s);
        yield object;
      }
    };
  }

  private static Object fromDriver(ResultSet rows, int i) throws SQLException {
    Object value = rows.getObject(i);
    if (value == null) return null;
    if (value instanceof Array array) return Arrays.stream((Object[]) array.getArray()).map(e -> Objects.toString(e, null)).toList();
    return switch (rows.getMetaData().getColumnTypeName(i)) {
      case "bytea" -> HexFormat.of().formatHex((byte[]) value);
      case "date" -> rows.getObject(i, LocalDate.class).toString();
      case "time" -> rows.getObject(i, LocalTime.class).format(DateTimeFormatter.ISO_TIME);
      case "timestamp" -> rows.getObject(i, LocalDateTime.class).format(DateTimeFormatter.ISO_DATE_TIME);
      case "timestamptz" -> rows.getObject(i, OffsetDateTime.class).format(DateTimeFormatter.ISO_DATE_TIME);
      case "interval" -> rows.getString(i);
      default -> value.toString();
    };
  }
}
