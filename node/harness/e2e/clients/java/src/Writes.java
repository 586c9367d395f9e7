import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.DriverException;
import java.net.InetSocketAddress;
import java.util.Scanner;

/**
 * Writes HOSTS EVEN ODD: reads keys, and runs the statement EVEN or ODD with each.
 * It answers each key with "ok COORDINATOR" or "error TEXT".
 */
public class Writes {
  public static void main(String[] args) {
    var builder = CqlSession.builder().withLocalDatacenter("datacenter1");
    for (var host : args[0].split(",")) {
      builder.addContactPoint(new InetSocketAddress(host, 9042));
    }
    try (var session = builder.build(); var keys = new Scanner(System.in)) {
      var even = session.prepare(args[1]);
      var odd = session.prepare(args[2]);
      while (keys.hasNextInt()) {
        int key = keys.nextInt();
        try {
          var node = session.execute((key % 2 == 0 ? even : odd).bind(key)).getExecutionInfo().getCoordinator();
          var address = (InetSocketAddress) node.getEndPoint().resolve();
          System.out.println("ok " + address.getAddress().getHostAddress());
        } catch (DriverException e) {
          System.out.println("error " + e.toString().replace('\n', ' '));
        }
      }
    }
  }
}
