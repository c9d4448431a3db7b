//! Turns what the catalog says of a table into its description: the published columns, the key, and the findings.

use postgres_protocol::escape::escape_identifier;
use serde::Deserialize;

use crate::{Column, ColumnKind, Description, Finding, PostgresError, Storage};

/// PostgreSQL's limit for the dimensions of an array. A column can declare more, without an effect.
const DIMENSIONS_MAX: usize = 6;
const VERSION_WITH_GENERATED: u32 = 180_000;
const BREAKS_WRITES: &str = "PostgreSQL rejects the application's UPDATE and DELETE on it while it is published";

/// A row of `catalog/tables.sql`.
#[derive(Deserialize)]
pub(crate) struct CatalogTable {
    id: u32,
    schema: String,
    name: String,
    identity: Identity,
    role: String,
    may_use_schema: bool,
    has_policies: bool,
    is_partitioned: bool,
    is_via_root: bool,
    /// The quoted name of the root table, if this table is a partition.
    root: Option<String>,
    publishes_generated: Option<bool>,
    column_list: Option<Vec<i16>>,
    filter: Option<Filter>,
    columns: Vec<CatalogColumn>,
    /// The valid unique indexes on plain columns.
    indexes: Vec<Index>,
    partitions: Vec<Partition>,
    version: String,
    storage: Storage,
}

/// `REPLICA IDENTITY`: what the WAL has of the old row.
#[derive(Clone, Copy, PartialEq, Deserialize)]
enum Identity {
    #[serde(rename = "d")]
    PrimaryKey,
    #[serde(rename = "i")]
    Index,
    #[serde(rename = "f")]
    Full,
    #[serde(rename = "n")]
    Nothing,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
enum Generated {
    #[serde(rename = "")]
    No,
    #[serde(rename = "s")]
    Stored,
    #[serde(rename = "v")]
    Virtual,
}

#[derive(Deserialize)]
struct Filter {
    id: u32,
    columns: Vec<i16>,
}

#[derive(Deserialize)]
struct CatalogColumn {
    number: i16,
    name: String,
    modifier: i32,
    dimensions: usize,
    generated: Generated,
    is_not_null: bool,
    may_read: bool,
    is_partition_key: bool,
    /// The column's type, followed by the base type of each domain and the element type of each array.
    types: Vec<CatalogType>,
}

#[derive(Deserialize)]
struct CatalogType {
    id: u32,
    name: String,
    is_domain: bool,
    modifier: i32,
    delimiter: u8,
    labels: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Index {
    name: String,
    is_primary: bool,
    is_identity: bool,
    is_immediate: bool,
    columns: Vec<i16>,
}

#[derive(Deserialize)]
struct Partition {
    id: u32,
    /// The quoted name, with its schema.
    name: String,
    has_rows: bool,
    is_logged: bool,
    has_full_identity: bool,
    identity: Vec<String>,
}

/// A table with the names that its findings need.
struct Review<'a> {
    table: &'a CatalogTable,
    /// The name of the table in messages.
    name: String,
    quoted_name: String,
    /// The quoted name of the publication.
    publication: String,
}

impl CatalogTable {
    pub(crate) fn describe(&self, publication: &str, server_version: u32) -> Result<Description, PostgresError> {
        let columns: Option<Vec<_>> = self.published().map(CatalogColumn::describe).collect();
        let columns = columns.ok_or_else(|| PostgresError::protocol("a column has no type"))?;
        let key = self.key().map_or(&[][..], |index| &index.columns);
        let mut description = Description {
            id: self.id,
            schema: self.schema.clone(),
            name: self.name.clone(),
            key: (0..columns.len()).filter(|position| key.contains(&columns[*position].number)).collect(),
            columns,
            left_out: self.left_out().map(|column| column.name.clone()).collect(),
            is_partitioned: self.is_partitioned,
            partitions: self.partitions.iter().map(|partition| partition.id).collect(),
            version: self.version.clone(),
            storage: Some(self.storage.clone()),
            filter_id: self.filter.as_ref().map(|filter| filter.id),
            fault: None,
            warnings: Vec::new(),
        };
        let review = Review {
            table: self,
            name: description.short_name(),
            quoted_name: description.quoted_name(),
            publication: escape_identifier(publication),
        };
        description.fault = review.check().err();
        if description.fault.is_none() {
            description.warnings = review.warnings(server_version);
        }
        Ok(description)
    }

    fn published(&self) -> impl Iterator<Item = &CatalogColumn> {
        self.columns.iter().filter(|column| self.publishes(column))
    }

    fn left_out(&self) -> impl Iterator<Item = &CatalogColumn> {
        self.columns.iter().filter(|column| self.column_list.is_none() && !self.publishes(column))
    }

    fn publishes(&self, column: &CatalogColumn) -> bool {
        match (&self.column_list, column.generated) {
            (Some(list), _) => list.contains(&column.number),
            (None, Generated::No) => true,
            (None, Generated::Stored) => self.publishes_generated == Some(true),
            (None, Generated::Virtual) => false,
        }
    }

    fn primary_key(&self) -> Option<&Index> {
        self.indexes.iter().find(|index| index.is_primary)
    }

    /// Within a transaction, two rows can have the same value of a deferrable key. Their changes cannot be told apart.
    fn key(&self) -> Option<&Index> {
        let index = match self.identity {
            Identity::PrimaryKey | Identity::Full => self.primary_key(),
            Identity::Index => self.indexes.iter().find(|index| index.is_identity),
            Identity::Nothing => None,
        };
        index.filter(|index| index.is_immediate)
    }

    fn columns_of(&self, index: &Index) -> impl Iterator<Item = &CatalogColumn> {
        index.columns.iter().filter_map(|number| self.columns.iter().find(|column| column.number == *number))
    }
}

impl CatalogColumn {
    fn describe(&self) -> Option<Column> {
        let (base, outer) = self.types.split_last()?;
        let mut modifiers = [self.modifier].into_iter().chain(outer.iter().map(|outer| outer.modifier));
        let base_modifier = modifiers.find(|modifier| *modifier != -1).unwrap_or(-1);
        let arrays = outer.iter().filter(|outer| !outer.is_domain).count();
        let levels = if arrays == 1 { self.dimensions.clamp(1, DIMENSIONS_MAX) } else { arrays };
        let mut kind = ColumnKind::of_type(base.id, base_modifier);
        for _ in 0..levels {
            kind = ColumnKind::Array { element: Box::new(kind), delimiter: base.delimiter };
        }
        Some(Column {
            number: self.number,
            name: self.name.clone(),
            type_id: self.types[0].id,
            type_modifier: self.modifier,
            kind,
            type_name: base.name.clone(),
            base_modifier,
            labels: base.labels.clone(),
        })
    }
}

impl Review<'_> {
    /// The first reason why the table cannot be mirrored.
    fn check(&self) -> Result<(), Finding> {
        self.check_root()?;
        let key = self.table.key().ok_or_else(|| self.missing_key())?;
        self.check_published(key)?;
        self.check_partitions(key)?;
        self.check_rights()
    }

    fn check_root(&self) -> Result<(), Finding> {
        let Self { table, name, publication, .. } = self;
        let via_root = format!("ALTER PUBLICATION {publication} SET (publish_via_partition_root = true);");
        match &table.root {
            Some(root) => Err(Finding::refusal(format!(
                "the publication has {name}, which is a single partition, and a mirror needs the whole table {root}"
            ))
            .mended_by(format!("{via_root}\nALTER PUBLICATION {publication} ADD TABLE {root};"))),
            None if table.is_partitioned && !table.is_via_root => Err(Finding::refusal(format!(
                "the publication sends the single partitions of {name}, and a mirror needs them as one table"
            ))
            .mended_by(via_root)),
            None => Ok(()),
        }
    }

    fn missing_key(&self) -> Finding {
        let table = self.table;
        let primary_key = table.primary_key();
        let cause = match primary_key {
            Some(key) if key.is_immediate => "its REPLICA IDENTITY is not its primary key",
            Some(_) => "its primary key is deferrable",
            None => "it has no primary key or identity index",
        };
        let usable = table
            .indexes
            .iter()
            .find(|index| index.is_immediate && table.columns_of(index).all(|column| column.is_not_null));
        let mut action = match (primary_key, usable) {
            (Some(key), _) if key.is_immediate => "REPLICA IDENTITY DEFAULT".to_owned(),
            (_, Some(index)) => format!("REPLICA IDENTITY USING INDEX {}", escape_identifier(&index.name)),
            (Some(key), None) => {
                let columns = list(table.columns_of(key));
                format!("DROP CONSTRAINT {}, ADD PRIMARY KEY ({columns})", escape_identifier(&key.name))
            }
            (None, None) => {
                // The key of a partitioned table must include the columns of its partitioning.
                let others = table.columns.iter().filter(|column| column.is_partition_key && column.name != "id");
                let others: String = others.map(|column| format!(", {}", escape_identifier(&column.name))).collect();
                let has_id = table.columns.iter().any(|column| column.name == "id");
                format!("{}ADD PRIMARY KEY (id{others})", if has_id { "" } else { "ADD COLUMN id bigserial, " })
            }
        };
        if usable.is_none() && matches!(table.identity, Identity::Index | Identity::Nothing) {
            action.push_str(", REPLICA IDENTITY DEFAULT");
        }
        let harm = if table.identity == Identity::Full { String::new() } else { format!(", and {BREAKS_WRITES}") };
        self.fault(&format!("{cause}{harm}")).mended_by(format!("ALTER TABLE {} {action};", self.quoted_name))
    }

    fn check_published(&self, key: &Index) -> Result<(), Finding> {
        let Self { table, quoted_name, publication, .. } = self;
        let Some(missing) = table.columns_of(key).find(|column| !table.publishes(column)) else { return Ok(()) };
        let cause = format!("the column {} of its key is not published", missing.name);
        if missing.generated != Generated::No {
            return Err(self.fault(&format!("{cause}, because it is generated")).mended_by(self.publish_generated()));
        }
        let columns =
            table.columns.iter().filter(|column| table.publishes(column) || key.columns.contains(&column.number));
        // The text of a row filter is not known here, and a statement without it would publish more rows.
        let statement = table.filter.is_none().then(|| {
            let alter = format!("ALTER PUBLICATION {publication}");
            format!("{alter} DROP TABLE {quoted_name};\n{alter} ADD TABLE {quoted_name} ({});", list(columns))
        });
        Err(self.fault(&format!("{cause}, and {BREAKS_WRITES}")).mended_by(statement))
    }

    fn check_partitions(&self, key: &Index) -> Result<(), Finding> {
        for partition in self.table.partitions.iter().filter(|partition| partition.has_rows) {
            let name = &partition.name;
            if !partition.is_logged {
                let fault = self.fault(&format!("the changes of its partition {name} are not in the WAL"));
                return Err(fault.mended_by(format!("ALTER TABLE {name} SET LOGGED;")));
            }
            let has_key = self.table.columns_of(key).all(|column| partition.identity.contains(&column.name));
            if !has_key && !partition.has_full_identity {
                let fault = self.fault(&format!("the REPLICA IDENTITY of its partition {name} lacks the table's key"));
                let identity = if key.is_primary { "DEFAULT" } else { "FULL" };
                return Err(fault.mended_by(format!("ALTER TABLE {name} REPLICA IDENTITY {identity};")));
            }
        }
        Ok(())
    }

    fn check_rights(&self) -> Result<(), Finding> {
        let table = self.table;
        let role = escape_identifier(&table.role);
        let mut grants = Vec::new();
        if !table.may_use_schema {
            grants.push(format!("GRANT USAGE ON SCHEMA {} TO {role};", escape_identifier(&table.schema)));
        }
        let filtered = table.filter.as_ref().map_or(&[][..], |filter| &filter.columns);
        let read: Vec<_> = table
            .columns
            .iter()
            .filter(|column| table.publishes(column) || filtered.contains(&column.number))
            .collect();
        if !read.iter().all(|column| column.may_read) {
            let columns = if table.column_list.is_some() { format!(" ({})", list(read)) } else { String::new() };
            grants.push(format!("GRANT SELECT{columns} ON {} TO {role};", self.quoted_name));
        }
        if !grants.is_empty() {
            return Err(self.fault(&format!("the role {role} may not read it")).mended_by(grants.join("\n")));
        }
        if table.has_policies {
            let fault = self.fault(&format!("its row security would hide rows from the role {role}"));
            return Err(fault.mended_by(format!("ALTER ROLE {role} BYPASSRLS;")));
        }
        Ok(())
    }

    fn warnings(&self, server_version: u32) -> Vec<Finding> {
        let Self { table, name, quoted_name, .. } = self;
        let mut warnings = Vec::new();
        for column in table.left_out() {
            let statement = if column.generated == Generated::Stored { self.publish_generated() } else { None };
            let message =
                format!("the generated column {} of {name} is left out: PostgreSQL does not publish it", column.name);
            warnings.push(Finding::warning(message).mended_by(statement));
        }
        let lacks_generated = server_version >= VERSION_WITH_GENERATED && table.left_out().next().is_some();
        let allows_full = table.column_list.is_none() && !lacks_generated;
        if table.identity == Identity::Full && !allows_full {
            let message =
                format!("{name} has REPLICA IDENTITY FULL and not all columns are published, so {BREAKS_WRITES}");
            warnings.push(
                Finding::warning(message).mended_by(format!("ALTER TABLE {quoted_name} REPLICA IDENTITY DEFAULT;")),
            );
        }
        if let (Some(filter), Some(key)) = (&table.filter, table.key())
            && table.identity != Identity::Full
            && !filter.columns.iter().all(|number| key.columns.contains(number))
        {
            let message =
                format!("the row filter of {name} uses a column outside of its REPLICA IDENTITY, so {BREAKS_WRITES}");
            let statement = allows_full.then(|| format!("ALTER TABLE {quoted_name} REPLICA IDENTITY FULL;"));
            warnings.push(Finding::warning(message).mended_by(statement));
        }
        warnings
    }

    /// Returns the statement that publishes generated columns, or `None` on a server that cannot publish them.
    fn publish_generated(&self) -> Option<String> {
        (self.table.publishes_generated == Some(false))
            .then(|| format!("ALTER PUBLICATION {} SET (publish_generated_columns = stored);", self.publication))
    }

    /// Reports that the table cannot be mirrored. This is only a warning, because the other tables work.
    fn fault(&self, cause: &str) -> Finding {
        Finding::warning(format!("the table {} cannot be mirrored: {cause}", self.name))
    }
}

fn list<'a>(columns: impl IntoIterator<Item = &'a CatalogColumn>) -> String {
    columns.into_iter().map(|column| escape_identifier(&column.name)).collect::<Vec<_>>().join(", ")
}
