import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.KeeperException;

/** An application that elects its master with Curator's LeaderLatch. It repeats no request by itself. */
public final class CuratorUser implements LeaderLatchListener {
    private final CuratorFramework curator;
    private final List<String> history = new CopyOnWriteArrayList<>();

    public CuratorUser(String servers) throws InterruptedException {
        curator = CuratorFrameworkFactory.newClient(servers, new RetryNTimes(0, 0));
        curator.getConnectionStateListenable().addListener((client, state) -> history.add(state.name()));
        curator.start();
        curator.blockUntilConnected();
    }

    public void lead() throws Exception {
        LeaderLatch latch = new LeaderLatch(curator, "/master");
        latch.addListener(this);
        latch.start();
        latch.await();
    }

    public void write() throws Exception {
        curator.getZookeeperClient().getZooKeeper().setData("/", new byte[0], -1);
    }

    /** Writes again after each lost connection. */
    public void writeAtLast() throws Exception {
        while (true) {
            try {
                write();
                return;
            } catch (KeeperException.ConnectionLossException lost) {
                history.add("lost");
            }
        }
    }

    /** The states of the connection and of the latch so far. */
    public String history() {
        return String.join(" ", history);
    }

    @Override
    public void isLeader() {
        history.add("leader");
    }

    @Override
    public void notLeader() {
        history.add("follower");
    }
}
