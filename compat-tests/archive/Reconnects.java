import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.FutureTask;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.HostProvider;

/**
 * A persistent watcher and a CuratorCache whose connections are cut again and again, while another client writes.
 *
 * <p>In each gap it prints "away", and reads the port to which the clients return; a negative one is the last. Then it prints its counts.
 */
public final class Reconnects {
    private static final int TIMEOUT_MS = 60_000;
    private static final int PATIENCE_MS = 15_000;

    private final ServerSocket proxy = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
    private final Set<Socket> sockets = ConcurrentHashMap.newKeySet();
    /** Where the proxy leads; 0 in a gap. */
    private volatile int port;

    private final Random random = "true".equals(System.getenv("QUICK")) ? new Random(1) : new Random();
    private final ZooKeeper writer;
    private final Map<String, String> truth = new HashMap<>();
    private final List<String> expected = new ArrayList<>();
    private final List<WatchedEvent> received = Collections.synchronizedList(new ArrayList<>());
    /** Built from the calls of the cache's listener alone. */
    private final Map<String, String> mirror = new ConcurrentHashMap<>();
    private int writes;
    private int hidden;
    private long lastZxid;

    private Reconnects(String servers) throws Exception {
        writer = new ZooKeeper(servers, TIMEOUT_MS, event -> {});
        writer.addAuthInfo("digest", "writer:password".getBytes());
        port = Integer.parseInt(servers.substring(servers.lastIndexOf(':') + 1));
        daemon(this::accept);
    }

    public static void main(String[] arguments) throws Exception {
        new Reconnects(arguments[0]).run();
        System.exit(0);
    }

    private void run() throws Exception {
        writer.create("/w", "".getBytes(), Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        truth.put("/w", "");
        ZooKeeper listener = connect(TIMEOUT_MS, event -> {});
        Watcher watcher = event -> {
            if (event.getPath() != null) {
                received.add(event);
            }
        };
        listener.addWatch("/w", watcher, AddWatchMode.PERSISTENT_RECURSIVE);
        listener.addWatch("/w", watcher, AddWatchMode.PERSISTENT);
        startCache();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        int staleCaches = 0;
        for (int next = 0; next >= 0; ) {
            port = 0;
            sockets.forEach(Reconnects::close);
            change(6);
            // The new znode has the version of the old one, so a cache cannot tell them apart.
            create("/w/again", true);
            System.out.println("away");
            next = Integer.parseInt(input.readLine());
            waitFor(() -> writer.exists("/w", false) != null);
            port = Math.abs(next);
            change(3);
            // Every second time the listener has only listened, so that it names an old zxid at its next reconnect.
            boolean asks = random.nextBoolean();
            waitFor(() -> listener.getState().isConnected() && !sockets.isEmpty() && (!asks || listener.exists("/w", false) != null));
            waitFor(() -> {
                set("/w");
                Thread.sleep(100);
                return List.copyOf(received).stream().anyMatch(event -> event.getZxid() == lastZxid);
            });
            staleCaches += waitFor(() -> mirror.equals(truth)) ? 0 : 1;
        }
        report(staleCaches);
    }

    private void startCache() throws Exception {
        CuratorFramework curator = CuratorFrameworkFactory.builder().connectString("127.0.0.1:" + proxy.getLocalPort())
            .ensembleTracker(false).sessionTimeoutMs(TIMEOUT_MS).retryPolicy(new RetryForever(100))
            .zookeeperFactory((servers, timeout, watcher, readOnly) -> connect(timeout, watcher)).build();
        curator.start();
        // It lists znodes that it may not read.
        CuratorCache cache = CuratorCache.builder(curator, "/w").withExceptionHandler(refusal -> {}).build();
        cache.listenable().addListener((type, before, after) -> {
            if (after == null) {
                mirror.remove(before.getPath());
            } else {
                mirror.put(after.getPath(), new String(after.getData()));
            }
        });
        cache.start();
        waitFor(() -> mirror.equals(truth));
    }

    private void change(int count) throws Exception {
        for (int done = 0; done < count; done++) {
            String path = "/w/n" + random.nextInt(6);
            if (done == 0) {
                hide("/w/secret" + writes++);
            } else if (!truth.containsKey(path)) {
                create(path, false);
            } else if (random.nextBoolean()) {
                set(path);
            } else {
                delete(path);
            }
        }
    }

    /** A znode that only the writer may read comes and goes. Only its parent's events may be seen. */
    private void hide(String path) throws Exception {
        writer.create(path, new byte[0], Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT);
        writer.setData(path, new byte[1], -1);
        writer.delete(path, -1);
        expected.addAll(List.of("NodeChildrenChanged /w", "NodeChildrenChanged /w"));
        hidden += 3;
    }

    private void create(String path, boolean replaces) throws Exception {
        if (replaces && truth.containsKey(path)) {
            delete(path);
        }
        truth.put(path, "" + writes++);
        writer.create(path, truth.get(path).getBytes(), Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        expected.addAll(List.of("NodeCreated " + path, "NodeChildrenChanged /w"));
    }

    private void set(String path) throws Exception {
        truth.put(path, "" + writes++);
        lastZxid = writer.setData(path, truth.get(path).getBytes(), -1).getMzxid();
        expected.add("NodeDataChanged " + path);
    }

    private void delete(String path) throws Exception {
        truth.remove(path);
        writer.delete(path, -1);
        expected.addAll(List.of("NodeDeleted " + path, "NodeChildrenChanged /w"));
    }

    private void report(int staleCaches) {
        Map<String, String> distinct = new LinkedHashMap<>();
        for (WatchedEvent event : received) {
            String text = event.getType() + " " + event.getPath();
            distinct.putIfAbsent(event.getZxid() + " " + text, text);
        }
        long forbidden = distinct.values().stream().filter(text -> text.contains("secret")).count();
        System.out.printf(
            "{\"expected\": %d, \"missed\": %d, \"in_order\": %b, \"duplicates\": %d, \"hidden\": %d, \"forbidden\": %d, \"stale_caches\": %d}%n",
            expected.size(), expected.size() - distinct.size() + forbidden, expected.equals(List.copyOf(distinct.values())),
            received.size() - distinct.size(), hidden, forbidden, staleCaches);
    }

    private static boolean waitFor(Callable<Boolean> condition) throws Exception {
        for (long end = System.currentTimeMillis() + PATIENCE_MS; System.currentTimeMillis() < end; Thread.sleep(10)) {
            try {
                if (condition.call()) {
                    return true;
                }
            } catch (KeeperException.ConnectionLossException lost) {
                continue;
            }
        }
        return false;
    }

    /** A client of the proxy. The usual provider of hosts sleeps a second before it tries a host again. */
    private ZooKeeper connect(int timeoutMs, Watcher watcher) throws IOException {
        return new ZooKeeper("127.0.0.1:" + proxy.getLocalPort(), timeoutMs, watcher, false, new HostProvider() {
            public int size() {
                return 1;
            }

            public InetSocketAddress next(long spinDelay) {
                return (InetSocketAddress) proxy.getLocalSocketAddress();
            }

            public void onConnected() {}

            public boolean updateServerList(Collection<InetSocketAddress> servers, InetSocketAddress current) {
                return false;
            }
        });
    }

    private Object accept() throws Exception {
        while (true) {
            Socket client = proxy.accept();
            int target;
            while ((target = port) == 0) {
                Thread.sleep(5);
            }
            Socket server = new Socket(InetAddress.getLoopbackAddress(), target);
            sockets.addAll(List.of(client, server));
            daemon(() -> pump(client, server));
            daemon(() -> pump(server, client));
        }
    }

    private Object pump(Socket from, Socket to) throws IOException {
        try (from; to) {
            to.setTcpNoDelay(true);
            return from.getInputStream().transferTo(to.getOutputStream());
        } finally {
            sockets.remove(from);
        }
    }

    private static void close(Socket socket) {
        try {
            socket.close();
        } catch (IOException failure) {
            throw new IllegalStateException(failure);
        }
    }

    /** The thread ends silently when its socket is closed. */
    private static void daemon(Callable<Object> work) {
        Thread thread = new Thread(new FutureTask<>(work));
        thread.setDaemon(true);
        thread.start();
    }
}
