import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/** Two sessions take Curator's locks in turn. Prints a line for each change of hands, and ends at the first error. */
public class Lockers {
    private static final AtomicInteger turns = new AtomicInteger();
    private static volatile String last = "";

    public static void main(String[] arguments) {
        for (String name : new String[] {"one", "two"}) {
            new Thread(() -> {
                try {
                    contend(arguments[0], name);
                } catch (Exception error) {
                    error.printStackTrace();
                    System.exit(1);
                }
            }).start();
        }
    }

    private static void contend(String hosts, String name) throws Exception {
        var client = CuratorFrameworkFactory.newClient(hosts, new RetryForever(100));
        client.start();
        while (true) {
            // A new path now and then, for which Curator makes a container.
            var lock = new InterProcessMutex(client, "/locks/" + turns.get() / 5);
            lock.acquire();
            if (!name.equals(last)) {
                last = name;
                System.out.println(turns.incrementAndGet());
            }
            Thread.sleep(20);
            lock.release();
        }
    }
}
