package compat;

import static compat.Support.bytes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.parallel.Isolated;

/** What clients keep when the leader is killed, or a standalone server restarts. The test runs last, because the leader stays down. */
@Isolated("every client may lose its connection")
@Order(Integer.MAX_VALUE)
class LeaderChangeTest {
    private final Events oneShot = new Events();
    private final Events persistent = new Events();
    private ZooKeeper client;
    private String root;
    private Crowd crowd;
    private InterProcessMutex held;
    private List<String> lockNodes;
    private Future<Boolean> waiter;

    /** The step limit does not apply here, because an election or the start of a JVM is not a client's step. */
    @BeforeEach
    @Timeout(Support.HANG_SECONDS)
    void changeTheLeaderUnderClients() throws Exception {
        client = Support.connect();
        root = Support.freshRoot(client);
        client.create(root + "/mine", null, Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
        client.getData(root + "/mine", oneShot, null);
        client.exists(root + "/born", oneShot);
        client.getChildren(root, oneShot);
        client.addWatch(root, persistent, AddWatchMode.PERSISTENT_RECURSIVE);

        crowd = new Crowd(2);
        held = new InterProcessMutex(crowd.client(0), "/mutex");
        held.acquire();
        waiter = crowd.inBackground(() -> new InterProcessMutex(crowd.client(1), "/mutex").acquire(Support.HANG_SECONDS, TimeUnit.SECONDS));
        Support.await("the waiter is queued", () -> held.getParticipantNodes().size() == 2);
        lockNodes = List.copyOf(held.getParticipantNodes());

        ConnectionGuard.losses().allow(Support.ADDRESS, Integer.MAX_VALUE);
        // ./run reads this line, and answers when the clients' server serves again.
        System.out.println("change the leader");
        assertEquals('\n', System.in.read());
    }

    @AfterEach
    void close() throws Exception {
        client.close();
        crowd.close();
    }

    @Test
    void sessionWatchesAndLockSurvive() throws Exception {
        // The client sends its watches before any other request, so the server has them after this read.
        Support.await("the client is connected", () -> {
            try {
                return client.exists(root, false) != null;
            } catch (KeeperException.ConnectionLossException reconnecting) {
                return false;
            }
        });
        try (ZooKeeper other = Support.connect()) {
            assertEquals(client.getSessionId(), other.exists(root + "/mine", false).getEphemeralOwner());
            other.setData(root + "/mine", bytes("changed"), 0);
            other.create(root + "/born", null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        }
        for (Events events : List.of(oneShot, persistent)) {
            events.expect(EventType.NodeDataChanged, root + "/mine");
            events.expect(EventType.NodeCreated, root + "/born");
        }
        oneShot.expect(EventType.NodeChildrenChanged, root);
        assertEquals(2, client.setData(root + "/mine", bytes("again"), 1).getVersion());

        assertEquals(lockNodes, List.copyOf(held.getParticipantNodes()));
        assertFalse(waiter.isDone(), "the waiter stopped waiting for a held lock");
        held.release();
        assertTrue(waiter.get(Support.PATIENCE_SECONDS, TimeUnit.SECONDS));
    }
}
