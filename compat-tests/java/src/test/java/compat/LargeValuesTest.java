package compat;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.ZKUtil;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.ZooKeeper;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

/**
 * Large requests and replies that fill a connection in both directions. `client` has a new, direct connection, because socket buffers
 * are smallest after a connect and a proxy would add its own buffers. `other` prepares and verifies the znodes.
 */
@Isolated("the load would delay the pings of short sessions, and use up the rate limit that all clients share")
class LargeValuesTest {
    private static final int MEGABYTE = 1_000_000;
    private static final int PIPELINE = 10;
    private static final int BURST_MULTIS = 6;
    private static final int EVENTS_PER_MULTI = 1_000;
    private final BlockingQueue<Reply> replies = new LinkedBlockingQueue<>();
    private final Map<String, byte[]> written = new HashMap<>();
    private ZooKeeper client;
    private ZooKeeper other;
    private String root;

    private record Reply(Code code, String path, byte[] data) {}

    @BeforeEach
    void connect() throws Exception {
        other = Support.connect();
        root = Support.freshRoot(other);
        List<Op> creates = new ArrayList<>(List.of(create(source())));
        for (int number = 0; number < PIPELINE; number++) {
            creates.add(create(target(number)));
        }
        other.multi(creates);
        client = Support.connect();
    }

    /** Reading the values back takes as long as writing them, so it is a separate step with its own time limit. */
    @AfterEach
    void verifyAndDeleteTheWrittenValues() throws Exception {
        client.close();
        try {
            for (String path : written.keySet()) {
                assertArrayEquals(written.get(path), other.getData(path, false, null), path);
            }
        } finally {
            ZKUtil.deleteRecursive(other, root);
            other.close();
        }
    }

    @Test
    void concurrentGetAndSetOfOneMegabyte() throws Exception {
        readThenWrite(1, MEGABYTE);
    }

    @Test
    void tenReadsThenTenWritesOfHalfAMegabyte() throws Exception {
        readThenWrite(PIPELINE, MEGABYTE / 2);
    }

    @Nested
    class OnAUsedConnection {
        @BeforeEach
        void carryEightMegabytes() throws Exception {
            for (int round = 0; round < 4; round++) {
                byte[] value = value("round " + round, MEGABYTE);
                client.setData(source(), value, round);
                assertArrayEquals(value, client.getData(source(), false, null));
            }
        }

        @Test
        void tenReadsThenTenWritesOfOneMegabyte() throws Exception {
            readThenWrite(PIPELINE, MEGABYTE);
        }
    }

    @Test
    void burstOfEventsDuringWritesOfOneMegabyte() throws Exception {
        String parent = other.create(root + "/burst", null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        Events events = new Events();
        client.addWatch(parent, events, AddWatchMode.PERSISTENT_RECURSIVE);
        // With long names, the events need more space than the socket buffers of a new connection have.
        List<String> paths = new ArrayList<>();
        for (int number = 0; number < EVENTS_PER_MULTI; number++) {
            paths.add(parent + "/" + "n".repeat(100) + number);
        }
        for (int round = 0; round < BURST_MULTIS; round++) {
            startWrite(round, MEGABYTE);
            boolean creates = round % 2 == 0;
            other.multi(paths.stream().map(path -> creates ? create(path) : Op.delete(path, 0)).toList());
        }
        for (int round = 0; round < BURST_MULTIS; round++) {
            for (String path : paths) {
                events.expect(round % 2 == 0 ? EventType.NodeCreated : EventType.NodeDeleted, path);
            }
        }
        awaitWrites(BURST_MULTIS);
        assertEquals(List.of(), events.rest());
    }

    /** Sends all requests without waiting for a reply. */
    private void readThenWrite(int count, int size) throws Exception {
        byte[] stored = value(source(), size);
        other.setData(source(), stored, -1);
        for (int number = 0; number < count; number++) {
            client.getData(source(), false, (code, path, context, data, stat) -> replies.add(new Reply(Code.get(code), path, data)), null);
        }
        for (int number = 0; number < count; number++) {
            startWrite(number, size);
        }
        for (int number = 0; number < count; number++) {
            assertArrayEquals(stored, nextReply(source()).data());
        }
        awaitWrites(count);
    }

    private void startWrite(int number, int size) {
        byte[] value = value(target(number), size);
        written.put(target(number), value);
        client.setData(target(number), value, 0, (code, path, context, stat) -> replies.add(new Reply(Code.get(code), path, null)), null);
    }

    private void awaitWrites(int count) throws Exception {
        for (int number = 0; number < count; number++) {
            nextReply(target(number));
        }
    }

    private Reply nextReply(String path) throws InterruptedException {
        Reply reply = replies.poll(Support.PATIENCE_SECONDS, TimeUnit.SECONDS);
        assertNotNull(reply, "no reply for " + path);
        assertEquals(Code.OK + " " + path, reply.code() + " " + reply.path());
        return reply;
    }

    private String source() {
        return root + "/source";
    }

    private String target(int number) {
        return root + "/target-" + number;
    }

    private static Op create(String path) {
        return Op.create(path, null, Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
    }

    /** Random bytes reveal a part that is repeated, reordered or taken from another value. */
    private static byte[] value(String seed, int size) {
        byte[] value = new byte[size];
        new Random(seed.hashCode()).nextBytes(value);
        return value;
    }
}
