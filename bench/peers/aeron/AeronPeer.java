// A member of a three-node Aeron Cluster on loopback, or its client. The service answers each message with 8 bytes.
//   AeronPeer 0|1|2|client PORT,PORT,PORT SHM IN_FLIGHT:RATE,... SIZE SECONDS backoff|sleep|yield
// A member uses five UDP ports from its own on, and syncs its log in the current folder. The client runs each
// load in turn, and prints JSON. With a rate of 0 it sends as fast as it is answered.
import io.aeron.ExclusivePublication;
import io.aeron.Image;
import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.client.AeronArchive;
import io.aeron.cluster.ClusteredMediaDriver;
import io.aeron.cluster.ConsensusModule;
import io.aeron.cluster.client.AeronCluster;
import io.aeron.cluster.codecs.CloseReason;
import io.aeron.cluster.service.ClientSession;
import io.aeron.cluster.service.Cluster;
import io.aeron.cluster.service.ClusteredService;
import io.aeron.cluster.service.ClusteredServiceContainer;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import io.aeron.exceptions.AeronException;
import io.aeron.logbuffer.Header;
import java.io.File;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.StringJoiner;
import org.agrona.DirectBuffer;
import org.agrona.concurrent.*;

public final class AeronPeer {
  static final long SECOND = 1_000_000_000L;
  static final long WARM_UP = 8 * SECOND;  // four JVMs compile on the same cores
  static final long START_LIMIT = 60 * SECOND;
  static final int SYNC_DATA = 1;
  static final String HOST = "127.0.0.1";
  static final String UDP = "aeron:udp?interface=" + HOST;  // senders bind to loopback too
  static final String ANY_PORT = UDP + "|endpoint=" + HOST + ":0";

  static String[] ports;
  static String idleKind;

  static IdleStrategy idle() {
    return switch (idleKind) {
      case "backoff" -> new BackoffIdleStrategy(1, 5, 1_000, 1_000_000);
      case "sleep" -> new SleepingIdleStrategy(200_000);  // shorter sleeps of so many threads use up two cores
      case "yield" -> new YieldingIdleStrategy();
      default -> throw new IllegalArgumentException(idleKind);
    };
  }

  /** Of a member's five endpoints: ingress, consensus, log, catch-up, archive. */
  static String endpoint(int member, int which) { return HOST + ":" + (Integer.parseInt(ports[member]) + which); }

  static void report(Throwable error) { System.err.println(error); }

  static MediaDriver.Context driver(String directory) {
    return new MediaDriver.Context().aeronDirectoryName(directory).dirDeleteOnStart(true)
        .threadingMode(ThreadingMode.SHARED).sharedIdleStrategy(idle())
        .mtuLength(8192).ipcMtuLength(8192).initialWindowLength(1 << 20)
        .socketRcvbufLength(2 << 20).socketSndbufLength(2 << 20)
        .publicationTermBufferLength(4 << 20).ipcTermBufferLength(4 << 20);
  }

  static final class Service implements ClusteredService {
    Cluster cluster;

    public void onStart(Cluster in, Image snapshot) { cluster = in; }
    public void onSessionMessage(ClientSession from, long time, DirectBuffer bytes, int at, int length, Header header) {
      cluster.idleStrategy().reset();
      while (from.offer(bytes, at, Long.BYTES) < 0 && !from.isClosing()) cluster.idleStrategy().idle();
    }
    public void onSessionOpen(ClientSession session, long time) {}
    public void onSessionClose(ClientSession session, long time, CloseReason why) {}
    public void onTimerEvent(long id, long time) {}
    public void onTakeSnapshot(ExclusivePublication to) {}
    public void onRoleChange(Cluster.Role role) {}
    public void onTerminate(Cluster in) {}
  }

  static void startMember(int id, File data, String shm) {
    final StringBuilder members = new StringBuilder();
    for (int member = 0; member < 3; ++member) {
      members.append(member);
      for (int which = 0; which < 5; ++which) members.append(',').append(endpoint(member, which));
      members.append('|');
    }
    final String local = "aeron:ipc?term-length=64k";
    final Archive.Context archive = new Archive.Context().aeronDirectoryName(shm).archiveDir(new File(data, "archive"))
        .controlChannel("aeron:udp?endpoint=" + endpoint(id, 4)).localControlChannel(local).replicationChannel(ANY_PORT)
        .archiveClientContext(new AeronArchive.Context().controlResponseChannel(ANY_PORT)).recordingEventsEnabled(false)
        .threadingMode(ArchiveThreadingMode.SHARED).idleStrategySupplier(AeronPeer::idle)
        .fileSyncLevel(SYNC_DATA).catalogFileSyncLevel(SYNC_DATA);
    final AeronArchive.Context toArchive = new AeronArchive.Context().lock(NoOpLock.INSTANCE).aeronDirectoryName(shm)
        .controlRequestChannel(local).controlResponseChannel(local);
    final ConsensusModule.Context consensus = new ConsensusModule.Context().aeronDirectoryName(shm)
        .clusterMemberId(id).clusterMembers(members.toString()).appointedLeaderId(0)
        .clusterDir(new File(data, "cluster")).archiveContext(toArchive.clone()).replicationChannel(ANY_PORT)
        .ingressChannel(UDP).logChannel(UDP + "|term-length=16m")
        .consensusChannel(UDP + "|term-length=64k")
        .fileSyncLevel(SYNC_DATA).idleStrategySupplier(AeronPeer::idle).errorHandler(AeronPeer::report);
    ClusteredMediaDriver.launch(driver(shm), archive, consensus);
    ClusteredServiceContainer.launch(new ClusteredServiceContainer.Context().aeronDirectoryName(shm)
        .archiveContext(toArchive.clone()).clusterDir(new File(data, "cluster")).clusteredService(new Service())
        .idleStrategySupplier(AeronPeer::idle));
  }

  /** Keeps a number of messages in flight in one session. Each begins with the time at which it became due. */
  static final class Load {
    final long[] latencies = new long[1 << 23];
    long from, until;
    int inFlight, counted;

    void onAnswer(long session, long time, DirectBuffer bytes, int at, int length, Header header) {
      --inFlight;
      final long now = System.nanoTime();
      if (now >= from && now < until) latencies[counted++ % latencies.length] = now - bytes.getLong(at);
    }

    /** An attempt that begins during the first election may never be answered. */
    AeronCluster connect(AeronCluster.Context with) {
      for (final long end = System.nanoTime() + START_LIMIT; ; ) {
        try {
          return AeronCluster.connect(with.clone().egressListener(this::onAnswer).messageTimeoutNs(START_LIMIT / 3));
        } catch (AeronException error) {
          if (System.nanoTime() > end) throw error;
        }
      }
    }

    String run(AeronCluster cluster, int window, long rate, int size, long lasts) {
      final UnsafeBuffer message = new UnsafeBuffer(ByteBuffer.allocateDirect(size));
      final IdleStrategy idle = idle();
      final long began = System.nanoTime();
      from = began + SECOND / 2;
      until = from + lasts;
      counted = 0;
      for (long now, sent = 0; (now = System.nanoTime()) < until || inFlight > 0; ) {
        if (now > until + 10 * SECOND) throw new IllegalStateException(inFlight + " messages were not answered");
        int work = 0;
        for (; now < until && inFlight < window; ++work, ++sent, ++inFlight) {
          final long due = rate == 0 ? now : began + sent * SECOND / rate;
          message.putLong(0, due);
          if (due > now || cluster.offer(message, 0, size) <= 0) break;
        }
        idle.idle(work + cluster.pollEgress());
      }
      if (counted == 0) throw new IllegalStateException("no message was answered");
      final int kept = Math.min(counted, latencies.length);
      Arrays.sort(latencies, 0, kept);
      return "{\"rate\": " + (double) counted * SECOND / lasts + ", \"p50\": " + latencies[kept / 2] / 1e3
          + ", \"p99\": " + latencies[(int) (kept * 0.99)] / 1e3 + ", \"p999\": " + latencies[(int) (kept * 0.999)] / 1e3 + "}";
    }
  }

  static void run(String[] given) throws InterruptedException {
    final String role = given[0], shm = given[2] + "/" + role;
    ports = given[1].split(",");
    idleKind = given[6];
    if (!role.equals("client")) {
      startMember(Integer.parseInt(role), new File(role), shm);
      Thread.currentThread().join();
    }
    MediaDriver.launch(driver(shm));
    final AeronCluster.Context client = new AeronCluster.Context().aeronDirectoryName(shm).ingressChannel(UDP)
        .egressChannel(ANY_PORT).ingressEndpoints("0=" + endpoint(0, 0) + ",1=" + endpoint(1, 0) + ",2=" + endpoint(2, 0));
    final Load load = new Load();
    final AeronCluster cluster = load.connect(client);
    final int size = Integer.parseInt(given[4]);
    load.run(cluster, 256, 0, size, WARM_UP);
    final StringJoiner results = new StringJoiner(", ", "[", "]");
    for (final String each : given[3].split(",")) {
      final String[] parts = each.split(":");
      final long lasts = (long) (Double.parseDouble(given[5]) * SECOND);
      results.add(load.run(cluster, Integer.parseInt(parts[0]), Long.parseLong(parts[1]), size, lasts));
    }
    System.out.println(results);
  }

  public static void main(String[] given) {
    int code = 0;
    try {
      run(given);
    } catch (Exception error) {
      error.printStackTrace();
      code = 1;
    }
    Runtime.getRuntime().halt(code);
  }
}
