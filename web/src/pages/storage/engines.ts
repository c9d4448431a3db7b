// The code with which other engines read the Iceberg table of a topic.

import { quoteForShell } from '../../format';

export interface Catalog {
  /** The URL of the Iceberg catalog, which ends with `/iceberg`. */
  url: string;
  needsToken: boolean;
  /** Whether object storage is a directory rather than a bucket. */
  isDirectory: boolean;
}

/**
 * The engines, each with its label and code. Topic names need no escaping: they have only letters, digits,
 * dots, underscores and hyphens.
 */
export const ENGINES = {
  duckdb: { label: 'DuckDB', code: duckDb },
  pyiceberg: { label: 'pyiceberg', code: pyIceberg },
  spark: { label: 'Spark', code: spark },
};

function duckDb({ url, needsToken, isDirectory }: Catalog, topic: string): string {
  const login = needsToken ? "TOKEN '…'" : "AUTHORIZATION_TYPE 'none'";
  return [
    ...(isDirectory ? [] : ["CREATE SECRET (TYPE s3, KEY_ID '…', SECRET '…', REGION '…');"]),
    `ATTACH '' AS levada (TYPE iceberg, ENDPOINT '${url}', ${login}, ACCESS_DELEGATION_MODE 'none');`,
    `SELECT * FROM levada.topics."${topic}" LIMIT 10;`,
  ].join('\n');
}

function pyIceberg({ url, needsToken }: Catalog, topic: string): string {
  return [
    ...(needsToken ? ['import os'] : []),
    'from pyiceberg.catalog.rest import RestCatalog',
    '',
    `catalog = RestCatalog("levada", uri="${url}"${needsToken ? ', token=os.environ["LEVADA_TOKEN"]' : ''})`,
    `print(catalog.load_table(("topics", "${topic}")).scan(limit=10).to_arrow())`,
  ].join('\n');
}

function spark({ url, needsToken, isDirectory }: Catalog, topic: string): string {
  const settings = [
    '=org.apache.iceberg.spark.SparkCatalog',
    '.type=rest',
    `.uri=${url}`,
    ...(needsToken ? ['.token="$LEVADA_TOKEN"'] : []),
    ...(isDirectory ? ['.io-impl=org.apache.iceberg.hadoop.HadoopFileIO'] : []),
  ];
  const bundle = isDirectory ? '' : ',org.apache.iceberg:iceberg-aws-bundle:1.12.0';
  return [
    `spark-sql --packages org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0${bundle}`,
    ...settings.map((setting) => `--conf spark.sql.catalog.levada${setting}`),
    `-e ${quoteForShell(`SELECT * FROM levada.topics.\`${topic}\` LIMIT 10`)}`,
  ].join(' \\\n  ');
}
