"""Installs the pinned clients below `target`, and returns the commands that run them. As a script it installs all that tests need."""

import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = HERE.parents[3] / "target/kafka-clients"
CHECK_MOVE = HERE.parents[2] / "program/deploy/CheckMove.java"
# Without LEVADA_SOAK, only CLIENT is tested. Kafka's tools then only set up its clusters.
HAS_ALL_CLIENTS = bool(os.environ.get("LEVADA_SOAK"))
CLIENT = "confluent-kafka"
# The old releases stand for applications that nobody has updated, so their pins stay, also in old.mod and old.txt.
RELEASES = ["newest", "old"] if HAS_ALL_CLIENTS else ["newest"]
# The bench and the migration run Kafka's broker, in the release whose protocol Levada has, and that the published results name.
KAFKA = {"newest": "4.4.0", "old": "3.9.1", "broker": "4.3.1"}
KAFKAJS = {"newest": "2.2.4", "old": "1.16.0"}
# The old clients in Python run on no later version than 3.11.
PYTHON = {"newest": sys.executable, "old": os.environ.get("OLD_PYTHON", "python3.11")}
GO_MODULE = {"newest": "go.mod", "old": "old.mod", "first-share": "first-share.mod"}
# The clients of a schema registry have a folder of their own. The jar of Flink has Confluent's client and Avro.
SCHEMA_CLIENTS = TARGET / "schemas"
SCHEMA_JAR = "org.apache.flink:flink-sql-avro-confluent-registry:2.3.0"
SCHEMA_PACKAGES = ["@confluentinc/schemaregistry@1.10.1", "@kafkajs/confluent-schema-registry@4.1.0", f"kafkajs@{KAFKAJS['newest']}"]
# For short runs: the JVM starts with much less CPU time.
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# The classes that Kafka's shell scripts start.
TOOLS = {
    "connect-mirror-maker": "org.apache.kafka.connect.mirror.MirrorMaker",
    "kafka-acls": "org.apache.kafka.tools.AclCommand",
    "kafka-configs": "org.apache.kafka.tools.ConfigCommand",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-console-share-consumer": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-consumer-perf-test": "org.apache.kafka.tools.ConsumerPerformance",
    "kafka-delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "kafka-groups": "org.apache.kafka.tools.GroupsCommand",
    "kafka-log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "kafka-producer-perf-test": "org.apache.kafka.tools.ProducerPerformance",
    "kafka-reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "kafka-server-start": "kafka.Kafka",
    "kafka-share-groups": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "kafka-storage": "kafka.tools.StorageTool",
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
    "kafka-transactions": "org.apache.kafka.tools.TransactionsCommand",
}


def client_command(client, release):
    folder = TARGET / release
    match client:
        case "java":
            return java_command("Orders", release)
        case "franz-go":
            return [folder / "franz"]
        case "kafkajs":
            return ["env", f"NODE_PATH={folder}/node_modules", "node", HERE / "node/with-kafkajs.js"]
        case _:
            return ["env", f"PYTHONPATH={folder}/python", PYTHON[release], "-Xutf8", HERE / f"python/with_{client.replace('-', '_')}.py"]


def worker_command(client: str) -> list[str | Path]:
    """Only the newest releases have share groups, and the first franz-go with them, which acknowledges on a second connection."""
    match client:
        case "java":
            return java_command("Worker", "newest")
        case "franz-go":
            return [TARGET / "newest/worker"]
        case "franz-go-1.21":
            return [TARGET / "first-share/worker"]
        case _:
            return ["env", f"PYTHONPATH={TARGET}/newest/python", sys.executable, HERE / "python/worker_confluent_kafka.py"]


def member_command(client: str) -> list[str | Path]:
    match client:
        case "java":
            return java_command("Member", "newest")
        case "franz-go":
            return [TARGET / "newest/member"]
        case "kafkajs":
            return ["env", f"NODE_PATH={TARGET}/newest/node_modules", "node", HERE / "node/member.js"]
        case _:
            return ["env", f"PYTHONPATH={TARGET}/newest/python", sys.executable, HERE / "python/member_confluent_kafka.py"]


def java_command(name, release, options=QUICK_JVM):
    """`name` is one of Kafka's tools, or one of our classes."""
    if name == "kafka-configs" and release != "newest":
        name = "kafka.admin.ConfigCommand"
    properties = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8", "-Duser.language=en"]
    # The JVM would print its own warnings between the results.
    return ["java", "-Xlog:disable", *options, *properties, "-cp", f"{jars(release)}:{jars(release)}/*", TOOLS.get(name, name)]


def schema_java_command(name: str) -> list[str]:
    *command, class_path, _ = java_command(name, "newest")
    return [*command, f"{class_path}:{SCHEMA_CLIENTS}:{SCHEMA_CLIENTS}/*", name]


def jars(release):
    return TARGET / f"kafka-{KAFKA[release]}"


def install_jars(release):
    other_loggers = "-DexcludeArtifactIds=log4j-slf4j-impl,slf4j-reload4j,logback-classic"
    options = [f"-Dkafka.version={KAFKA[release]}", f"-DoutputDirectory={jars(release)}", other_loggers]
    if release == "broker":
        options.append("--activate-profiles=broker")
    run_maven("copy-dependencies", *options)


def install_java(release):
    install_jars(release)
    options = [f"-J{option}" for option in QUICK_JVM]
    sources = [path for path in sorted((HERE / "java").glob("*.java")) if release != "old" or path.name != "Worker.java"]
    if release == "broker":
        sources.append(CHECK_MOVE)
    run_in("java", "javac", *options, "-proc:none", "-cp", f"{jars(release)}/*", "-d", jars(release), *sources)


def install_go(release, program="franz"):
    options = ["-modfile", GO_MODULE[release], "-tags", release]
    run_in("go", "go", "build", "-buildvcs=false", *options, "-o", TARGET / release / program, f"./{program}")


def install_python(release):
    folder = TARGET / release / "python"
    shutil.rmtree(folder, ignore_errors=True)
    run_in("python", PYTHON[release], "-m", "pip", "install", "--quiet", "--target", folder, "--requirement", f"{release}.txt")


def install_node(release):
    run_in("node", "npm", "install", "--no-audit", "--no-fund", "--prefix", TARGET / release, f"kafkajs@{KAFKAJS[release]}")


def install_schema_clients() -> None:
    """Needs the jars of the newest Kafka."""
    install_go("newest", "schemas")
    run_in("node", "npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", SCHEMA_CLIENTS, *SCHEMA_PACKAGES)
    install_schema_python()
    install_schema_jar()
    options = [*(f"-J{option}" for option in QUICK_JVM), "-proc:none", "-cp", f"{jars('newest')}/*:{SCHEMA_CLIENTS}/*"]
    run_in("java", "javac", *options, "-d", SCHEMA_CLIENTS, *sorted((HERE / "java/schemas").glob("*.java")))


def install_schema_python() -> None:
    shutil.rmtree(SCHEMA_CLIENTS / "python", ignore_errors=True)
    # One process imports a small part of these libraries, so compiling all of them would take longer.
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile"]
    run_in("python", *pip, "--target", SCHEMA_CLIENTS / "python", "--requirement", "schemas.txt")


def install_schema_jar() -> None:
    for jar in SCHEMA_CLIENTS.glob("*.jar"):
        jar.unlink()
    run_maven("copy", f"-Dkafka.version={KAFKA['newest']}", f"-Dartifact={SCHEMA_JAR}", f"-DoutputDirectory={SCHEMA_CLIENTS}")


def run_maven(goal: str, *options: str) -> None:
    plugin = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0"
    maven_options = " ".join([os.environ.get("MAVEN_OPTS", ""), *QUICK_JVM])
    run_in("java", "env", f"MAVEN_OPTS={maven_options}", "mvn", "--batch-mode", "--quiet", f"{plugin}:{goal}", *options)


def run_in(folder, *command):
    subprocess.run(command, cwd=HERE / folder, check=True, stdout=sys.stderr)


def install_releases(install):
    """One after the other, because the downloads of a package manager share a folder."""
    for release in RELEASES:
        install(release)


if __name__ == "__main__":
    others = [install_go, install_node] if HAS_ALL_CLIENTS else []
    with ThreadPoolExecutor() as pool:
        list(pool.map(install_releases, [install_java, install_python, *others]))
    if HAS_ALL_CLIENTS:
        install_go("newest", "login")
        install_go("newest", "member")
        install_go("newest", "worker")
        install_go("first-share", "worker")
        install_schema_clients()
    else:
        install_schema_python()
