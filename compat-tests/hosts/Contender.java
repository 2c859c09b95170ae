import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.retry.RetryForever;

/** Curator's lock, semaphore and latch, driven by words on standard input. The arguments are HOSTS and SESSION_MS. */
public class Contender {
    public static void main(String[] arguments) throws Exception {
        var client = CuratorFrameworkFactory.builder().connectString(arguments[0]).sessionTimeoutMs(Integer.parseInt(arguments[1]))
                .retryPolicy(new RetryForever(100)).ensembleTracker(false).build();
        client.getConnectionStateListenable().addListener((source, state) -> {
            // The recipes would hide a lost connection by retrying.
            if (!state.isConnected()) {
                System.err.println("Curator lost its connection");
                Runtime.getRuntime().halt(1);
            }
        });
        client.start();
        var lock = new InterProcessMutex(client, "/lock");
        var semaphore = new InterProcessSemaphoreV2(client, "/slots", 2);
        var latch = new LeaderLatch(client, "/latch", "curator");
        client.blockUntilConnected();
        System.out.println("connected");
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String word; (word = input.readLine()) != null;) {
            Object answer = "done";
            switch (word) {
                case "try" -> answer = lock.acquire(200, TimeUnit.MILLISECONDS);
                case "acquire" -> lock.acquire();
                case "release" -> lock.release();
                case "lease" -> semaphore.acquire();
                case "try-lease" -> answer = semaphore.acquire(500, TimeUnit.MILLISECONDS) != null;
                case "join" -> latch.start();
                case "leader" -> answer = latch.getLeader().getId() + " " + latch.await(200, TimeUnit.MILLISECONDS);
                case "await" -> latch.await();
                case "leave" -> latch.close();
                default -> throw new IllegalArgumentException(word);
            }
            System.out.println(word + " " + answer);
        }
    }
}
