-- A sum that changes with each catalog row from which a description is made, and the snapshot in which it was read.
SELECT coalesce(sum(hashtextextended(part, 0)), 0), pg_current_snapshot() FROM (
    SELECT concat_ws(' ', oid, version) FROM publication
    UNION ALL SELECT oid::text FROM entries
    UNION ALL SELECT oid::text FROM schemas
    UNION ALL
    SELECT concat_ws(' ', id, link,
        (SELECT concat_ws(' ', xmin, (SELECT xmin FROM pg_namespace WHERE oid = relnamespace),
            has_schema_privilege(relnamespace, 'USAGE')) FROM pg_class WHERE oid = id),
        (SELECT sum(hashint8(xmin::text::int8)) FROM pg_index WHERE indrelid = id))
    FROM tree
    UNION ALL
    -- The rights of a role also change with its memberships.
    SELECT concat_ws(' ', id, has_table_privilege(id, 'SELECT'), has_any_column_privilege(id, 'SELECT'),
        row_security_active(id), EXISTS (SELECT FROM pg_inherits WHERE inhparent = id),
        (SELECT sum(hashint8(xmin::text::int8)) FROM pg_attribute WHERE attrelid = id AND attnum > 0))
    FROM listed
    UNION ALL
    SELECT concat_ws(' ', id,
        (SELECT sum(hashint8(xmin::text::int8)) FROM pg_enum WHERE enumtypid = id),
        (SELECT concat_ws(' ', xmin,
            (SELECT sum(hashint8(xmin::text::int8)) FROM pg_attribute WHERE attrelid = typrelid))
            FROM pg_type WHERE oid = id))
    FROM (SELECT DISTINCT id FROM own_types) types
) parts (part)
