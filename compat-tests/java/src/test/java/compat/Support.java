package compat;

import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.nio.charset.StandardCharsets;
import java.util.HashSet;
import java.util.Queue;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.Id;

/** The server under test, clients of it, and waiting for conditions. */
final class Support {
    static final String ADDRESS = required("server.address");
    static final String JARS = required("server.jars");
    static final int SESSION_MS = 1_000 * Integer.parseInt(required("session.seconds"));
    /** For a client whose expiry a test needs. The client disconnects if a busy machine delays a ping by a third of this time. */
    static final int SHORT_SESSION_MS = 5_000;
    static final int PATIENCE_SECONDS = Integer.parseInt(required("step.seconds"));
    /** Replaces the step limit where a test waits for a process to start, which can take over a minute on a busy machine. */
    static final int HANG_SECONDS = 300;
    private static final long POLL_MS = 5;

    private Support() {}

    private static String required(String name) {
        String value = System.getProperty(name);
        if (value == null || value.isEmpty()) {
            throw new IllegalStateException("start the tests with ./run, or pass -D" + name);
        }
        return value;
    }

    /** The identities that every client has from the profile's certificate and SASL credentials. */
    static Set<Id> profileIdentities() {
        Set<Id> identities = new HashSet<>();
        for (String scheme : new String[] {"x509", "sasl"}) {
            String name = System.getProperty("identity." + scheme);
            if (name != null) {
                identities.add(new Id(scheme, name));
            }
        }
        return identities;
    }

    /** Waits until the condition holds; fails the test when it does not in time. A missing node counts as not yet. */
    static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_SECONDS);
        while (!holds(condition)) {
            if (System.nanoTime() > deadline) {
                fail("not within " + PATIENCE_SECONDS + " s: " + what);
            }
            TimeUnit.MILLISECONDS.sleep(POLL_MS);
        }
    }

    private static boolean holds(Callable<Boolean> condition) throws Exception {
        try {
            return condition.call();
        } catch (KeeperException.NoNodeException missing) {
            return false;
        }
    }

    static ZooKeeper connect() throws Exception {
        return connect(ADDRESS, SESSION_MS, event -> { });
    }

    static ZooKeeper connect(String address, int timeoutMs, Watcher watcher) throws Exception {
        CountDownLatch connected = new CountDownLatch(1);
        ZooKeeper client = new GuardedClient(ConnectionGuard.losses(), address, timeoutMs, event -> {
            if (event.getState() == KeeperState.SyncConnected) {
                connected.countDown();
            }
            watcher.process(event);
        });
        if (!connected.await(PATIENCE_SECONDS, TimeUnit.SECONDS)) {
            client.close();
            fail("no connection to " + address);
        }
        return client;
    }

    /** Returns when the client's watchers have received the events of all earlier writes. One thread runs watchers and callbacks. */
    static void sync(ZooKeeper client) throws InterruptedException {
        CountDownLatch synced = new CountDownLatch(1);
        client.sync("/", (code, path, context) -> synced.countDown(), null);
        assertTrue(synced.await(PATIENCE_SECONDS, TimeUnit.SECONDS), "no reply to sync");
    }

    /** A node that no other test uses. */
    static String freshRoot(ZooKeeper client) throws Exception {
        return client.create("/test-" + UUID.randomUUID(), null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
    }

    static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    static String text(byte[] data) {
        return new String(data, StandardCharsets.UTF_8);
    }

    static CuratorFramework curator(String namespace) {
        return curator(namespace, ADDRESS, SESSION_MS);
    }

    /** A client whose listeners have heard that it is connected: recipes that are told of it later tell their own listeners of old values. */
    static CuratorFramework connectedCurator(String namespace) throws InterruptedException {
        CuratorFramework client = unstarted(namespace, ADDRESS, SESSION_MS);
        CountDownLatch told = new CountDownLatch(1);
        client.getConnectionStateListenable().addListener((source, state) -> told.countDown());
        client.start();
        assertTrue(told.await(PATIENCE_SECONDS, TimeUnit.SECONDS), "connected");
        return client;
    }

    static CuratorFramework curator(String namespace, String address, int timeoutMs) {
        CuratorFramework client = unstarted(namespace, address, timeoutMs);
        client.start();
        return client;
    }

    private static CuratorFramework unstarted(String namespace, String address, int timeoutMs) {
        ConnectionGuard.Losses losses = ConnectionGuard.losses();
        return CuratorFrameworkFactory.builder()
            .zookeeperFactory((hosts, timeout, watcher, readOnly) -> new GuardedClient(losses, hosts, timeout, watcher))
            .connectString(address).namespace(namespace)
            .sessionTimeoutMs(timeoutMs).connectionTimeoutMs(5_000)
            .retryPolicy(new RetryNTimes(50, 100)).build();
    }

    /** Collects the states of a connection after the first one, which may be told before or after this call. */
    static void followConnection(CuratorFramework client, Queue<ConnectionState> states) throws Exception {
        assertTrue(client.blockUntilConnected(PATIENCE_SECONDS, TimeUnit.SECONDS));
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (state != ConnectionState.CONNECTED) {
                states.add(state);
            }
        });
    }

    static String freshNamespace() {
        return "curator-" + UUID.randomUUID();
    }

    /**
     * Ends the session of a client on the server, by closing it over a second connection. The client's proxy is cut meanwhile, because
     * the client could otherwise take its session back during a slow TLS handshake or Kerberos login.
     */
    static void expire(CuratorFramework client, Proxy proxy) throws Exception {
        ZooKeeper own = client.getZookeeperClient().getZooKeeper();
        proxy.cut();
        Events states = new Events();
        try (ZooKeeper twin = new GuardedClient(own.getSessionId(), own.getSessionPasswd(), states)) {
            states.awaitState(KeeperState.SyncConnected);
        }
        proxy.mend();
    }
}
