// Requests /version with each version of TLS, and prints what was negotiated.
//   java Call.java PORT CA STORE [PORT CA STORE...]
// STORE is a PKCS #12 file with the client's certificate and key, and the password `secret`.

import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;
import java.security.cert.CertificateFactory;

void main(String[] arguments) throws Exception {
    for (var words : Stream.of(arguments).gather(Gatherers.windowFixed(3)).toList()) {
        var sockets = context(Path.of(words.get(1)), Path.of(words.get(2))).getSocketFactory();
        for (var version : List.of("TLSv1.2", "TLSv1.3")) {
            try (var socket = (SSLSocket) sockets.createSocket("127.0.0.1", Integer.parseInt(words.get(0)))) {
                socket.setEnabledProtocols(new String[] {version});
                socket.getOutputStream().write("GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".getBytes());
                var status = new BufferedReader(new InputStreamReader(socket.getInputStream())).readLine();
                IO.println(socket.getSession().getProtocol() + " " + status);
            }
        }
    }
}

SSLContext context(Path ca, Path store) throws Exception {
    var password = "secret".toCharArray();
    var keys = KeyManagerFactory.getInstance("PKIX");
    keys.init(KeyStore.getInstance(store.toFile(), password), password);
    var roots = KeyStore.getInstance("PKCS12");
    roots.load(null, null);
    try (var file = Files.newInputStream(ca)) {
        roots.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(file));
    }
    var trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(roots);
    var context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    return context;
}
