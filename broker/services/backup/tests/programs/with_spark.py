"""Copies the table `topics.orders` into Parquet files, with Spark.

Usage: with_spark.py FOLDER_OF_JARS OUTPUT_FOLDER SETTING=VALUE...
"""

import os
import sys

from pyspark.sql import SparkSession

jars, output, *catalog = sys.argv[1:]
os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
settings = {
    "spark.master": "local[1]",
    "spark.ui.enabled": "false",
    "spark.driver.host": "127.0.0.1",
    "spark.driver.extraClassPath": f"{jars}/*",
    "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    "spark.sql.parquet.outputTimestampType": "TIMESTAMP_MICROS",
    **dict(setting.split("=", 1) for setting in catalog),
}
with SparkSession.builder.config(map=settings).getOrCreate() as spark:
    spark.sql("SELECT * FROM levada.topics.orders").write.parquet(output)
