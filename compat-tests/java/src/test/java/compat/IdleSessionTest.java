package compat;

import static compat.Support.bytes;
import static compat.Support.text;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;

import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.RepetitionInfo;

/**
 * One session sends only pings for three of its timeouts, which abandoned sessions measure. Each abandoned session is a separate test, to
 * stay far below the step limit. The class starts first, because it takes longest.
 */
@Order(0)
class IdleSessionTest {
    /** This session must not lose its connection for a long time, so it needs more tolerance for a busy machine. */
    private static final int IDLE_SESSION_MS = 2 * Support.SHORT_SESSION_MS;
    private static ZooKeeper idle;
    private static ZooKeeper other;
    private static String root;

    @BeforeAll
    static void connect() throws Exception {
        other = Support.connect();
        root = Support.freshRoot(other);
        idle = Support.connect(Support.ADDRESS, IDLE_SESSION_MS, event -> { });
        idle.create(root + "/mine", bytes("0"), Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
    }

    @AfterAll
    static void close() throws Exception {
        idle.close();
        other.close();
    }

    @RepeatedTest(3 * IDLE_SESSION_MS / Support.SHORT_SESSION_MS)
    void idleSessionOutlivesAnAbandonedSession(RepetitionInfo round) throws Exception {
        try (Proxy wire = new Proxy(); ZooKeeper abandoned = Support.connect(wire.address(), Support.SHORT_SESSION_MS, event -> { })) {
            String path = abandoned.create(root + "/abandoned", null, Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
            Events events = new Events();
            other.exists(path, events);
            wire.cut();
            events.expect(EventType.NodeDeleted, path);
            wire.mend();
        }
        assertNotNull(other.exists(root + "/mine", false));
        if (round.getCurrentRepetition() == round.getTotalRepetitions()) {
            assertEquals("0", text(idle.getData(root + "/mine", false, null)));
        }
    }
}
