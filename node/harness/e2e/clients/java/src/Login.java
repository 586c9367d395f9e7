import com.datastax.oss.driver.api.core.CqlSession;
import java.io.FileInputStream;
import java.net.InetSocketAddress;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** Login ADDRESS CA USER PASSWORD: prints the cluster's name, by TLS. */
public class Login {
  public static void main(String[] args) throws Exception {
    var trusted = KeyStore.getInstance("PKCS12");
    trusted.load(null, null);
    trusted.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(new FileInputStream(args[1])));
    var managers = TrustManagerFactory.getInstance("PKIX");
    managers.init(trusted);
    var tls = SSLContext.getInstance("TLS");
    tls.init(null, managers.getTrustManagers(), null);
    var builder = CqlSession.builder().addContactPoint(new InetSocketAddress(args[0], 9042)).withLocalDatacenter("datacenter1");
    try (var session = builder.withSslContext(tls).withAuthCredentials(args[2], args[3]).build()) {
      System.out.println(session.execute("SELECT cluster_name FROM system.local").one().getString(0));
    }
  }
}
