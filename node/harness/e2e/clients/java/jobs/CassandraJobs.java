import static com.datastax.oss.driver.api.core.config.DefaultDriverOption.*;

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.config.DriverConfigLoader;
import com.datastax.oss.driver.api.core.cql.*;
import com.datastax.oss.driver.api.core.data.*;
import com.datastax.oss.driver.api.core.loadbalancing.NodeDistance;
import com.datastax.oss.driver.api.core.type.*;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.time.*;
import java.util.*;
import java.util.concurrent.CompletableFuture;

/** The ways of the Java driver to write and read, for TestDriverValues. */
public final class CassandraJobs extends Jobs {
  private CqlSession session;
  // The session's own cache holds a statement only while the application does.
  private final Map<String, PreparedStatement> prepared = new HashMap<>();

  public static void main(String[] args) throws Exception {
    new CassandraJobs().serve();
  }

  private CassandraJobs() {
    write.put("prepared", job -> bind(job).forEach(session::execute));
    write.put("literals", job -> job.texts.forEach(session::execute));
    write.put("logged batch", job -> inBatches(job, BatchType.LOGGED));
    write.put("unlogged batch", job -> inBatches(job, BatchType.UNLOGGED));
    write.put("concurrent", job ->
        bind(job).stream().map(s -> session.executeAsync(s).toCompletableFuture()).toList().forEach(CompletableFuture::join));
    read.put("iterator", job -> report(job, session.execute(select(job))));
    read.put("paging state", this::byPagingState);
    read.put("async pages", this::byAsyncPages);
    read.put("unprepared", job -> report(job, session.execute(SimpleStatement.newInstance(job.statement, job.run).setPageSize(job.pageSize))));
    first.put("one", job -> report(job, Optional.ofNullable(session.execute(select(job)).one()).stream().toList()));
  }

  @Override
  void connect(Job job) {
    if (session != null) session.close();
    prepared.clear();
    InetSocketAddress address = new InetSocketAddress(job.host, job.port);
    DriverConfigLoader config = DriverConfigLoader.programmaticBuilder()
        .withString(PROTOCOL_VERSION, "V" + job.protocol)
        .withString(PROTOCOL_COMPRESSION, Objects.requireNonNullElse(job.compression, "none"))
        .withString(REQUEST_CONSISTENCY, "QUORUM")
        .withDuration(REQUEST_TIMEOUT, Duration.ofMinutes(1))
        .withDuration(CONNECTION_INIT_QUERY_TIMEOUT, Duration.ofMinutes(1))
        .withBoolean(METADATA_SCHEMA_ENABLED, false)
        .withInt(NETTY_IO_SHUTDOWN_QUIET_PERIOD, 0)
        .withInt(NETTY_ADMIN_SHUTDOWN_QUIET_PERIOD, 0)
        .build();
    session = CqlSession.builder().addContactPoint(address).withLocalDatacenter("datacenter1").withKeyspace("shop").withConfigLoader(config)
        .withNodeDistanceEvaluator((node, dc) -> node.getEndPoint().resolve().equals(address) ? null : NodeDistance.IGNORED).build();
  }

  private List<BoundStatement> bind(Job job) throws Exception {
    PreparedStatement insert = prepared.computeIfAbsent(job.insert(), session::prepare);
    List<DataType> types = new ArrayList<>();
    insert.getVariableDefinitions().forEach(column -> types.add(column.getType()));
    List<BoundStatement> bound = new ArrayList<>();
    for (List<Object> row : job.rows) bound.add(insert.bind(parts(types, row).toArray()));
    return bound;
  }

  private void inBatches(Job job, BatchType type) throws Exception {
    List<BoundStatement> all = bind(job);
    for (int i = 0; i < all.size(); i += BATCH) {
      session.execute(BatchStatement.newInstance(type).addAll(all.subList(i, Math.min(all.size(), i + BATCH))));
    }
  }

  private BoundStatement select(Job job) {
    return prepared.computeIfAbsent(job.statement, session::prepare).bind(job.run).setPageSize(job.pageSize);
  }

  private void byPagingState(Job job) throws Exception {
    ByteBuffer state = null;
    do {
      AsyncResultSet page = session.executeAsync(select(job).setPagingState(state)).toCompletableFuture().get();
      report(job, page.currentPage());
      state = page.getExecutionInfo().getPagingState();
    } while (state != null);
  }

  private void byAsyncPages(Job job) throws Exception {
    for (var next = session.executeAsync(select(job)); next != null; ) {
      AsyncResultSet page = next.toCompletableFuture().get();
      report(job, page.currentPage());
      next = page.hasMorePages() ? page.fetchNextPage() : null;
    }
  }

  private void report(Job job, Iterable<Row> rows) throws Exception {
    for (Row row : rows) {
      Map<String, Object> values = new HashMap<>();
      for (int i = 0; i < row.size(); i++) values.put(row.getColumnDefinitions().get(i).getName().asInternal(), field(row, i));
      report(job, values);
    }
  }

  private static List<Object> parts(List<DataType> types, Object values) throws Exception {
    List<Object> parts = new ArrayList<>();
    for (Object value : (List<?>) values) parts.add(toDriver(types.get(parts.size() % types.size()), value));
    return parts;
  }

  private static Object toDriver(DataType type, Object value) throws Exception {
    if (value == null) return null;
    if (type instanceof VectorType t) return CqlVector.newInstance(parts(List.of(t.getElementType()), value));
    if (type instanceof ListType t) return parts(List.of(t.getElementType()), value);
    if (type instanceof SetType t) return new LinkedHashSet<>(parts(List.of(t.getElementType()), value));
    if (type instanceof TupleType t) return t.newValue(parts(t.getComponentTypes(), value).toArray());
    if (type instanceof UserDefinedType t) return t.newValue(parts(t.getFieldTypes(), value).toArray());
    if (type instanceof MapType t) {
      Map<Object, Object> map = new LinkedHashMap<>();
      for (Object pair : (List<?>) value) {
        List<Object> parts = parts(List.of(t.getKeyType(), t.getValueType()), pair);
        map.put(parts.get(0), parts.get(1));
      }
      return map;
    }
    String s = (String) value;
    return switch (type.asCql(false, true)) {
      case "tinyint" -> Byte.valueOf(s);
      case "smallint" -> Short.valueOf(s);
      case "int" -> Integer.valueOf(s);
      case "bigint" -> Long.valueOf(s);
      case "varint" -> new BigInteger(s);
      case "float" -> Float.valueOf(s);
      case "double" -> Double.valueOf(s);
      case "decimal" -> new BigDecimal(s);
      case "boolean" -> Boolean.valueOf(s);
      case "blob" -> ByteBuffer.wrap(HexFormat.of().parseHex(s));
      case "uuid", "timeuuid" -> UUID.fromString(s);
      case "inet" -> InetAddress.getByName(s);
      case "date" -> LocalDate.ofEpochDay(Long.parseLong(s));
      case "time" -> LocalTime.ofNanoOfDay(Long.parseLong(s));
      case "timestamp" -> Instant.ofEpochMilli(Long.parseLong(s));
      case "duration" -> {
        String[] n = s.split(" ");
        yield CqlDuration.newInstance(Integer.parseInt(n[0]), Integer.parseInt(n[1]), Long.parseLong(n[2]));
      }
      default -> s;
    };
  }

  /** The driver would return an empty collection for null. */
  private static Object field(GettableByIndex fields, int i) {
    return fields.isNull(i) ? null : fromDriver(fields.getObject(i));
  }

  private static Object fromDriver(Object value) {
    List<Object> parts = new ArrayList<>();
    if (value instanceof GettableByIndex fields) {
      for (int i = 0; i < fields.size(); i++) parts.add(field(fields, i));
    } else if (value instanceof Iterable<?> elements) {
      elements.forEach(element -> parts.add(fromDriver(element)));
    } else if (value instanceof Map<?, ?> map) {
      map.forEach((k, v) -> parts.add(List.of(fromDriver(k), fromDriver(v))));
    } else {
      return scalar(value).toString();
    }
    return parts;
  }

  private static Object scalar(Object value) {
    if (value instanceof ByteBuffer v) return HexFormat.of().formatHex(ByteUtils.getArray(v));
    if (value instanceof InetAddress v) return v.getHostAddress();
    if (value instanceof LocalDate v) return v.toEpochDay();
    if (value instanceof LocalTime v) return v.toNanoOfDay();
    if (value instanceof Instant v) return v.toEpochMilli();
    if (value instanceof CqlDuration v) return v.getMonths() + " " + v.getDays() + " " + v.getNanoseconds();
    return value;
  }
}
