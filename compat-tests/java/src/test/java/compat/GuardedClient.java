package compat;

import java.io.IOException;
import java.time.LocalTime;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;

/** The Java client, which reports each lost connection to {@link ConnectionGuard}. Tests must not create a plain {@link ZooKeeper}. */
final class GuardedClient extends ZooKeeper {
    private final Reporter reporter;

    private static final class Reporter implements Watcher {
        private final ConnectionGuard.Losses losses;
        private final String address;
        private final Watcher watcher;
        private boolean connected;
        private volatile boolean closing;

        Reporter(ConnectionGuard.Losses losses, String address, Watcher watcher) {
            this.losses = losses;
            this.address = address;
            this.watcher = watcher;
        }

        @Override
        public void process(WatchedEvent event) {
            KeeperState state = event.getState();
            boolean wasConnected = connected;
            connected = state == KeeperState.SyncConnected || state == KeeperState.SaslAuthenticated;
            if (wasConnected && !connected && !closing) {
                losses.record(address, state + " from " + address + " at " + LocalTime.now());
            }
            watcher.process(event);
        }
    }

    /** Opens a new session. Curator does so on its own threads, where {@link ConnectionGuard#losses()} may be another test's. */
    GuardedClient(ConnectionGuard.Losses losses, String address, int timeoutMs, Watcher watcher) throws IOException {
        this(new Reporter(losses, address, watcher), timeoutMs, 0, new byte[16]);
    }

    /** Resumes a session on a direct connection. */
    GuardedClient(long session, byte[] password, Watcher watcher) throws IOException {
        this(new Reporter(ConnectionGuard.losses(), Support.ADDRESS, watcher), Support.SESSION_MS, session, password);
    }

    private GuardedClient(Reporter reporter, int timeoutMs, long session, byte[] password) throws IOException {
        super(reporter.address, timeoutMs, reporter, session, password);
        this.reporter = reporter;
    }

    /** The client sometimes reports the end of a closed session's connection as a loss. */
    @Override
    public void close() throws InterruptedException {
        reporter.closing = true;
        super.close();
    }
}
