-- Those of the partitions $1 that have had no row outside of their table, each with the transaction that has created it.
-- Reading a size takes a shared lock, which must not wait for a migration.
SET LOCAL lock_timeout = '200ms';
SELECT c.oid, creation.xmin
FROM pg_class c JOIN pg_attribute creation ON creation.attrelid = c.oid AND creation.attname = 'ctid'
-- A relation's first file has the relation's id. TRUNCATE and each rewrite make another one.
WHERE c.oid IN ($1) AND (c.relkind = 'p' OR c.relfilenode = c.oid) AND CASE
    -- It was created as a partition, and never detached: ATTACH and DETACH replace the rows of all its columns.
    WHEN EXISTS (
        SELECT FROM pg_attribute
        WHERE attrelid = c.oid AND attinhcount > 0 AND xmin = creation.xmin AND cmin = creation.cmin
    ) THEN true
    -- It has never had a row: its file is empty, and no VACUUM has shortened it.
    ELSE c.relkind = 'r' AND c.reltuples < 0 AND pg_relation_size(c.oid) = 0
END
