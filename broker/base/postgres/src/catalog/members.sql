-- The start of both queries of the catalog: the tables of the publication $1, with their partitions and types.
-- It reads only catalog tables. pg_publication_tables would lock each published table, and so wait for a migration.
-- Subqueries with OFFSET 0 keep the planner on the indexes, because it estimates far too many rows for a recursion.
WITH RECURSIVE publication AS (
    SELECT p.*, p.xmin AS version FROM pg_publication p WHERE pubname = $1
), entries AS (
    SELECT * FROM pg_publication_rel WHERE prpubid = (SELECT oid FROM publication)
), schemas AS (
    SELECT * FROM pg_publication_namespace WHERE pnpubid = (SELECT oid FROM publication)
), listed (id) AS (
    SELECT prrelid FROM entries WHERE NOT (SELECT puballtables FROM publication)
    UNION
    SELECT oid FROM pg_class
    WHERE ((SELECT puballtables FROM publication) OR EXISTS (SELECT FROM schemas))
        AND relkind IN ('r', 'p') AND relpersistence = 'p' AND oid >= 16384
        AND oid NOT IN (SELECT prrelid FROM entries)
        AND ((SELECT puballtables FROM publication) OR relnamespace IN (SELECT pnnspid FROM schemas))
), tree (root, id, link) AS (
    SELECT id, id, '' FROM listed
    UNION ALL
    SELECT root, child.* FROM tree, LATERAL (
        SELECT inhrelid, xmin::text FROM pg_inherits
        WHERE inhparent = tree.id AND (SELECT relispartition FROM pg_class WHERE oid = inhrelid) OFFSET 0
    ) child
), own_types (root, id) AS (
    SELECT id, used.* FROM listed, LATERAL (
        SELECT atttypid FROM pg_attribute WHERE attrelid = listed.id AND attnum > 0 AND atttypid >= 16384 OFFSET 0
    ) used
    UNION
    SELECT root, part.id FROM own_types, LATERAL (SELECT * FROM pg_type WHERE oid = own_types.id OFFSET 0) t, LATERAL (
        VALUES (t.typbasetype), (t.typelem)
        UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid
        UNION ALL SELECT rngsubtype FROM pg_range WHERE t.typtype IN ('r', 'm') AND t.oid IN (rngtypid, rngmultitypid)
    ) part (id)
    WHERE part.id >= 16384
)
