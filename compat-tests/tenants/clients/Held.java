// The Java client with a backlog: see ../held_clients.py.

import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

public class Held {
    public static void main(String[] arguments) throws Exception {
        ZooKeeper client = new ZooKeeper(arguments[0], 6000, event -> {
            if (event.getState() != KeeperState.SyncConnected) {
                System.out.println("lost");
            }
        });
        client.create(arguments[1], new byte[0], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
        for (int i = 0; i < 1000; i++) {
            client.exists(arguments[1], false, (code, path, context, stat) -> System.out.println(code == 0 ? "reply" : "lost"), null);
        }
        Thread.currentThread().join();
    }
}
