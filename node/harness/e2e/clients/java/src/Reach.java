import com.datastax.oss.driver.api.core.CqlSession;
import java.net.InetSocketAddress;
import java.util.HashSet;

/** Reach ADDRESS: writes to ks.t, and prints how many nodes have coordinated the writes. */
public class Reach {
  public static void main(String[] args) {
    var builder = CqlSession.builder().addContactPoint(new InetSocketAddress(args[0], 9042)).withLocalDatacenter("datacenter1");
    try (var session = builder.build()) {
      var coordinators = new HashSet<Object>();
      for (int k = 0; k < 100; k++) {
        coordinators.add(session.execute("INSERT INTO ks.t (k) VALUES (?)", k).getExecutionInfo().getCoordinator().getHostId());
      }
      System.out.println("coordinators: " + coordinators.size());
    }
  }
}
