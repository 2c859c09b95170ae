package org.apache.zookeeper.server;

import compat.ServerProcess;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;

/** Replaces the class with which tests open the port of a standalone server, and starts a process instead. */
public class ServerCnxnFactory {
    private int port;
    private int maxConnections;
    private boolean secure;
    private ServerProcess server;

    public static ServerCnxnFactory createFactory() {
        return new ServerCnxnFactory();
    }

    public static ServerCnxnFactory createFactory(int port, int maxConnections) {
        ServerCnxnFactory factory = createFactory();
        factory.configure(new InetSocketAddress(port), maxConnections, -1, false);
        return factory;
    }

    public void configure(InetSocketAddress address, int maxConnections, int backlog, boolean secure) {
        this.port = address.getPort();
        this.maxConnections = maxConnections;
        this.secure = secure;
    }

    /** Takes the settings of the test's server object, which is never started. */
    public void startup(ZooKeeperServer settings) throws IOException {
        Path data = settings.getTxnLogFactory().getSnapDir().toPath().getParent();
        String text = "dataDir=%s\ntickTime=%d\nmaxClientCnxns=%d\n%s=%d\n"
                .formatted(data, settings.getTickTime(), maxConnections, secure ? "secureClientPort" : "clientPort", port);
        server = new ServerProcess(Files.writeString(data.resolve("zoo.cfg"), text));
    }

    public boolean isSecure() {
        return secure;
    }

    public ZooKeeperServer getZooKeeperServer() {
        return null;
    }

    public void shutdown() {
        if (server != null) {
            server.kill();
        }
    }
}
