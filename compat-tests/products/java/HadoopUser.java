import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileStatus;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.ha.HAServiceProtocol.HAServiceState;
import org.apache.hadoop.ha.HAServiceTarget;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.tools.NNHAServiceTarget;
import org.apache.hadoop.yarn.api.records.ApplicationId;
import org.apache.hadoop.yarn.api.records.ApplicationSubmissionContext;
import org.apache.hadoop.yarn.api.records.ContainerLaunchContext;
import org.apache.hadoop.yarn.api.records.Resource;
import org.apache.hadoop.yarn.client.api.YarnClient;
import org.apache.hadoop.yarn.client.RMHAServiceTarget;
import org.apache.hadoop.yarn.conf.YarnConfiguration;

/** A client of HDFS and YARN, which asks whoever of two is active. */
public final class HadoopUser {
    private static final int ASK_MS = 1000;

    private final Configuration settings = new YarnConfiguration(new HdfsConfiguration());
    private final String service = settings.get("dfs.nameservices");
    private final FileSystem files = FileSystem.get(settings);
    private final YarnClient yarn = YarnClient.createYarnClient();
    private Load load;

    public HadoopUser() throws Exception {
        yarn.init(settings);
        yarn.start();
    }

    public boolean isActiveNameNode(String name) {
        return isActive(new NNHAServiceTarget(settings, service, name), "dfs.namenode.kerberos.principal");
    }

    public boolean isActiveManager(String name) throws Exception {
        YarnConfiguration its = new YarnConfiguration(settings);
        its.set(YarnConfiguration.RM_HA_ID, name);
        return isActive(new RMHAServiceTarget(its), YarnConfiguration.RM_PRINCIPAL);
    }

    /** False too when nobody answers. */
    private boolean isActive(HAServiceTarget target, String principalKey) {
        Configuration its = new Configuration(settings);
        its.set("hadoop.security.service.user.name.key", settings.get(principalKey, ""));
        try {
            return target.getProxy(its, ASK_MS).getServiceStatus().getState() == HAServiceState.ACTIVE;
        } catch (Exception silent) {
            return false;
        }
    }

    public void beginLoad(String folder) {
        load = new Load(key -> files.mkdirs(new Path(folder, key)));
    }

    /** How many folders were acknowledged, and how many of them are not there. */
    public String endLoad(String folder) throws Exception {
        Set<String> missing = load.end();
        int acknowledged = missing.size();
        for (FileStatus status : files.listStatus(new Path(folder))) {
            missing.remove(status.getPath().getName());
        }
        return acknowledged + " " + missing.size();
    }

    /** Submits an application, which waits since there is nobody to run it; returns its name. */
    public ApplicationId submit() throws Exception {
        ApplicationSubmissionContext context = yarn.createApplication().getApplicationSubmissionContext();
        context.setAMContainerSpec(ContainerLaunchContext.newInstance(Map.of(), Map.of(), List.of("true"), Map.of(), null, Map.of()));
        context.setResource(Resource.newInstance(100, 1));
        return yarn.submitApplication(context);
    }

    public Object state(String application) throws Exception {
        return yarn.getApplicationReport(ApplicationId.fromString(application)).getYarnApplicationState();
    }
}
