-- A row for each published table, or one without a table. The JSON is a `CatalogTable`.
SELECT p.oid, p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate, t.json
FROM publication p LEFT JOIN LATERAL (
    SELECT json_build_object(
        'id', c.oid::int8, 'schema', n.nspname, 'name', c.relname, 'identity', c.relreplident,
        'role', current_user, 'may_use_schema', has_schema_privilege(n.oid, 'USAGE'),
        'has_policies', row_security_active(c.oid),
        'is_partitioned', c.relkind = 'p', 'is_via_root', p.pubviaroot,
        'root', CASE WHEN c.relispartition THEN pg_partition_root(c.oid)::text END,
        'publishes_generated', to_jsonb(p) ->> 'pubgencols' = 's',
        'column_list', e.prattrs::int2[],
        -- A published schema has all rows of its tables.
        'filter', CASE WHEN e.prqual IS NOT NULL AND s.oid IS NULL THEN json_build_object(
            'id', e.oid::int8,
            'columns', ARRAY(SELECT found[1]::int2 FROM regexp_matches(e.prqual::text, ':varattno ([0-9]+)', 'g') found)
        ) END,
        'columns', ARRAY(
            SELECT json_build_object(
                'number', attnum, 'name', attname, 'modifier', atttypmod, 'dimensions', attndims,
                'generated', attgenerated,
                'is_not_null', attnotnull, 'may_read', has_column_privilege(c.oid, attnum, 'SELECT') IS TRUE,
                'is_partition_key', EXISTS (
                    SELECT FROM pg_partitioned_table
                    WHERE partrelid IN (SELECT id FROM tree WHERE root = c.oid) AND c.relkind = 'p' AND attname IN (
                        SELECT k.attname FROM pg_attribute k WHERE k.attrelid = partrelid AND k.attnum = ANY (partattrs)
                    )
                ),
                'types', ARRAY(
                    WITH RECURSIVE chain (depth, id) AS (
                        VALUES (0, atttypid)
                        UNION ALL
                        SELECT depth + 1, (
                            SELECT CASE WHEN typtype = 'd' THEN typbasetype
                                WHEN typoutput = 'array_out'::regproc THEN typelem END
                            FROM pg_type WHERE oid = chain.id
                        ) FROM chain WHERE id IS NOT NULL
                    )
                    SELECT (
                        SELECT json_build_object(
                            'id', oid::int8, 'name', typname, 'is_domain', typtype = 'd', 'modifier', typtypmod,
                            'delimiter', ascii(typdelim::text),
                            'labels', CASE WHEN typtype = 'e' THEN
                                ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = chain.id ORDER BY enumsortorder)
                            END
                        ) FROM pg_type WHERE oid = chain.id
                    ) FROM chain WHERE id IS NOT NULL ORDER BY depth
                )
            ) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum
        ),
        'indexes', ARRAY(
            SELECT json_build_object(
                'name', (SELECT relname FROM pg_class WHERE oid = indexrelid), 'is_primary', indisprimary,
                'is_identity', indisreplident, 'is_immediate', indimmediate,
                'columns', (indkey::int2[])[0:indnkeyatts - 1]
            ) FROM pg_index
            WHERE indrelid = c.oid AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL
            ORDER BY indexrelid
        ),
        'partitions', ARRAY(
            SELECT json_build_object(
                'id', id::int8, 'name', id::regclass::text, 'has_rows', relkind <> 'p',
                'is_logged', relpersistence = 'p' AND relkind <> 'f', 'has_full_identity', relreplident = 'f',
                'identity', ARRAY(
                    SELECT attname FROM pg_index, pg_attribute
                    WHERE indrelid = id AND attrelid = id AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
                        AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END
                )
            ) FROM tree, LATERAL (SELECT * FROM pg_class WHERE oid = tree.id OFFSET 0) part
            WHERE root = c.oid AND id <> root ORDER BY id
        ),
        -- Ids and xmin also show a change that was undone between two checks. The stream may lack rows from that time.
        'version', to_hex(hashtextextended(concat_ws(' ', p.oid, p.version, e.oid, s.oid, c.relnatts,
            (SELECT xmin FROM pg_depend WHERE s.oid IS NOT NULL AND classid = 'pg_class'::regclass AND objid = c.oid
                AND refclassid = 'pg_namespace'::regclass LIMIT 1),
            (SELECT oid FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p'),
            ARRAY(
                SELECT concat_ws(' ', id, link, (SELECT relfilenode FROM pg_class WHERE oid = id))
                FROM tree WHERE root = c.oid ORDER BY id
            ),
            ARRAY(
                SELECT concat_ws(' ', id, ARRAY(SELECT xmin FROM pg_enum WHERE enumtypid = id ORDER BY oid), ARRAY(
                    SELECT atttypid FROM pg_attribute
                    WHERE attrelid = (SELECT typrelid FROM pg_type WHERE oid = id) AND attnum > 0 ORDER BY attnum
                )) FROM own_types WHERE root = c.oid ORDER BY id
            )
        ), 0)),
        'storage', json_build_object(
            'history', to_hex(hashtextextended(concat_ws(' ', p.oid, p.version, e.oid, s.oid,
                (SELECT xmin FROM pg_depend WHERE s.oid IS NOT NULL AND classid = 'pg_class'::regclass AND objid = c.oid
                    AND refclassid = 'pg_namespace'::regclass LIMIT 1),
                (SELECT count(*) FROM pg_attribute WHERE attrelid = c.oid AND attisdropped),
                ARRAY(
                    SELECT concat_ws(' ', id, labels, fields) FROM own_types, LATERAL (
                        -- A label that still has the row of CREATE TYPE has never had another name.
                        SELECT ARRAY(
                            SELECT l.xmin FROM pg_enum l
                            WHERE enumtypid = id AND NOT (l.xmin = t.xmin AND l.cmin = t.cmin) ORDER BY l.oid
                        ), ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0 ORDER BY attnum)
                        FROM pg_type t WHERE t.oid = id OFFSET 0
                    ) parts (labels, fields)
                    WHERE root = c.oid AND cardinality(labels) + cardinality(fields) > 0 ORDER BY id
                )
            ), 0)),
            'column_count', c.relnatts,
            'has_children', c.relkind = 'r' AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid),
            'files', ARRAY(
                SELECT concat_ws(' ', id, link, (SELECT relfilenode FROM pg_class WHERE oid = id))
                FROM tree WHERE root = c.oid
            ),
            'key_constraint', (SELECT oid::int8 FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p'),
            'key_file', (
                SELECT (SELECT nullif(relfilenode::int8, 0) FROM pg_class WHERE oid = indexrelid)
                FROM pg_index WHERE indrelid = c.oid AND indisprimary
            ),
            -- In a partitioned table, only the partitions have such a value.
            'filled_columns', ARRAY(
                SELECT DISTINCT attname FROM tree, LATERAL (
                    SELECT attname FROM pg_attribute WHERE attrelid = tree.id AND atthasmissing OFFSET 0
                ) filled WHERE root = c.oid
            )
        )
    )
    FROM listed
    JOIN pg_class c ON c.oid = listed.id
    JOIN pg_namespace n ON n.oid = c.relnamespace
    LEFT JOIN entries e ON e.prrelid = c.oid
    LEFT JOIN schemas s ON s.pnnspid = n.oid
    -- A partition belongs to its highest published ancestor.
    WHERE listed.id NOT IN (SELECT id FROM tree WHERE id <> root)
) t (json) ON true
