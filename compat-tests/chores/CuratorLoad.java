import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;

/**
 * Creates znodes in one session until standard input ends, and prints each acknowledged path. The arguments are HOSTS and SESSION_MS.
 * The ensemble tracker stays on, as it is by default, so the client follows the addresses in /zookeeper/config.
 */
public class CuratorLoad {
    public static void main(String[] arguments) throws Exception {
        var client = CuratorFrameworkFactory.builder().connectString(arguments[0]).sessionTimeoutMs(Integer.parseInt(arguments[1]))
                .retryPolicy(new RetryForever(100)).build();
        client.getConnectionStateListenable().addListener((source, state) -> {
            if (state == ConnectionState.LOST) {
                System.err.println("Curator lost its session");
                Runtime.getRuntime().halt(1);
            }
        });
        client.start();
        client.blockUntilConnected();
        var ephemeral = client.create().creatingParentsIfNeeded().withMode(CreateMode.EPHEMERAL_SEQUENTIAL).forPath("/load/curator-alive-");
        var isOver = new AtomicBoolean();
        Thread.ofPlatform().daemon().start(() -> {
            IO.readln();
            isOver.set(true);
        });
        while (!isOver.get()) {
            IO.println(client.create().withMode(CreateMode.PERSISTENT_SEQUENTIAL).forPath("/load/curator-"));
            Thread.sleep(50);
        }
        if (client.checkExists().forPath(ephemeral) == null) {
            throw new IllegalStateException("the ephemeral znode is gone");
        }
        System.err.println("connection string: " + client.getZookeeperClient().getCurrentConnectionString());
        client.close();
    }
}
