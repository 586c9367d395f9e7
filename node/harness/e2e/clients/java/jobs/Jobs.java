import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Does the jobs of TestDriverValues with a driver. values_program_test.go describes them. */
abstract class Jobs {
  static final int BATCH = 16; // rows

  static final class Type {
    public String kind;
    public List<Type> of;
  }

  static final class Column {
    public String name;
    public Type type;
  }

  static final class Job {
    public String action, way, host, compression, table, statement, run;
    public int port, protocol, pageSize;
    public boolean pause;
    public List<Column> columns;
    public List<List<Object>> rows;
    public List<String> texts;

    public void setDo(String action) {
      this.action = action;
    }

    String insert() {
      return statement + "(" + String.join(", ", Collections.nCopies(columns.size(), "?")) + ")";
    }
  }

  interface Way {
    void run(Job job) throws Exception;
  }

  final Map<String, Way> write = new LinkedHashMap<>(), read = new LinkedHashMap<>(), first = new LinkedHashMap<>();

  private final ObjectMapper json = new ObjectMapper().disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES);
  private final BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
  private final PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);

  abstract void connect(Job job) throws Exception;

  /** A way to read calls this for each row. */
  void report(Job job, Map<String, Object> row) throws IOException {
    out.println("row " + json.writeValueAsString(row));
    if (job.pause) ask("alter");
    job.pause = false;
  }

  private String ask(String command) throws IOException {
    out.println("do " + command);
    String answer = in.readLine();
    if (answer == null) System.exit(1);
    return answer;
  }

  void serve() throws IOException {
    out.println("ways " + json.writeValueAsString(Map.of("write", write.keySet(), "read", read.keySet(), "first", first.keySet())));
    read.putAll(first);
    while (true) {
      Job job = json.readValue(ask("next"), Job.class);
      try {
        if (job.action.equals("connect")) connect(job);
        else (job.action.equals("write") ? write : read).get(job.way).run(job);
        out.println("ok");
      } catch (Exception e) {
        String text = (e + " at " + e.getStackTrace()[0] + ", caused by " + e.getCause()).replace("\n", " | ");
        out.println("fail " + text.substring(0, Math.min(text.length(), 2000)));
      }
    }
  }
}
