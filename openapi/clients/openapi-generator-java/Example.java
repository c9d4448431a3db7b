// What most programs do first, with the client that openapi-generator generates for Java. How to generate it: ../README.md.
//
//     java -cp 'classes:lib/*' Example http://127.0.0.1:8080

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import levada.ApiClient;
import levada.api.ClusterApi;
import levada.api.ConsumerGroupsApi;
import levada.api.ConsumerGroupsApi.APIReadGroupRequest;
import levada.api.ModulesApi;
import levada.api.ProduceApi;
import levada.api.ProduceApi.APIProduceRecordsRequest;
import levada.api.ReadApi;
import levada.api.ReadApi.APIReadTopicRequest;
import levada.api.SchemasApi;
import levada.api.SqlApi;
import levada.api.SqlApi.APIRunSqlRequest;
import levada.api.TopicsApi;
import levada.model.AlterTopic;
import levada.model.CommitGroup;
import levada.model.CreateTopic;
import levada.model.GroupRecords;
import levada.model.JoinGroup;
import levada.model.ProduceBody;
import levada.model.ProduceRecord;
import levada.model.ReadRecord;
import levada.model.SchemaBody;
import levada.model.SqlRequest;
import levada.model.SqlResult;
import levada.model.TopicSettings;

public class Example {
  public static void main(String[] arguments) throws Exception {
    ApiClient client = new ApiClient();
    client.updateBaseUri(arguments[0]);
    TopicsApi topics = new TopicsApi(client);
    String name = "orders-" + UUID.randomUUID();

    TopicSettings settings = new TopicSettings().retentionMs(604_800_000L);
    settings.cleanupPolicy(TopicSettings.CleanupPolicyEnum.COMPACT);
    topics.createTopic(new CreateTopic().name(name).config(settings));

    // Only what is named changes.
    AlterTopic change = new AlterTopic().config(new TopicSettings().minCompactionLagMs(60_000L));
    check(settings.minCompactionLagMs(60_000L), topics.alterTopic(name, change, null).getConfig());
    change = new AlterTopic().reset(List.of("min.compaction.lag.ms"));
    check(settings.minCompactionLagMs(null), topics.alterTopic(name, change, null).getConfig());

    List<ProduceRecord> records = List.of(
        new ProduceRecord().key("user-7").value(Map.of("n", 1)).headers(List.of(List.of("trace", "abc"))),
        new ProduceRecord().key("user-8").valueText("plain words"),
        new ProduceRecord().key("user-9").value(null));
    ProduceBody body = new ProduceBody().records(records);
    new ProduceApi(client).produceRecords(APIProduceRecordsRequest.newBuilder().topic(name).produceBody(body).build());

    List<ReadRecord> read =
        new ReadApi(client).readTopic(APIReadTopicRequest.newBuilder().topic(name).from("earliest").build()).getRecords();
    check(List.of(0L, 1L, 2L), read.stream().map(ReadRecord::getOffset).toList());
    check(Map.of("n", 1), read.get(0).getValue());
    check("plain words", read.get(1).getValueText());

    ConsumerGroupsApi groups = new ConsumerGroupsApi(client);
    String member = groups.joinGroup("billing", new JoinGroup().topics(Set.of(name))).getMemberId();
    List<Long> seen = new ArrayList<>();
    String cursor = "";
    while (seen.size() < 3) {
      GroupRecords page = groups.readGroup(
          APIReadGroupRequest.newBuilder().group("billing").member(member).cursor(cursor).waitMs(5_000L).build());
      page.getRecords().forEach(record -> seen.add(record.getOffset()));
      cursor = page.getCursor();
    }
    Long committed =
        groups.commitGroup("billing", member, new CommitGroup().cursor(cursor)).getCommitted().get(0).getOffset();
    check(3L, committed);

    SqlRequest select = new SqlRequest().sql("SELECT n FROM `" + name + "` WHERE n = ?").params(List.of(1));
    SqlResult result = new SqlApi(client).runSql(APIRunSqlRequest.newBuilder().sqlRequest(select).build());
    check(true, result.getLines().stream().anyMatch(line -> Map.of("n", 1).equals(line.getRow())));

    String script = "import { partitioner } from 'levada'; export default partitioner({ partition: () => 0 });";
    Path file = Files.writeString(Files.createTempFile("partitioner", ".js"), script);
    new ModulesApi(client).putModule(name, file.toFile(), null, Map.of("Content-Type", "text/javascript"));
    Files.delete(file);

    SchemasApi schemas = new SchemasApi(client);
    int id = schemas.addSchema(name + "-copy", new SchemaBody().schema("\"long\""), null).getId();
    check("\"long\"", schemas.readSchema(id, null));
    check(true, new ClusterApi(client).readMetrics().contains("levada_"));
    System.out.println("ok");
  }

  static void check(Object expected, Object found) {
    if (!expected.equals(found)) {
      throw new AssertionError("it is " + found + " instead of " + expected);
    }
  }
}
