// The SQL for counting data, where it differs between PostgreSQL and MariaDB. Each statement prints one JSON value for each row.

/**
 * The kinds of columns, which determine how their cells are compared. An `ordered` type has a minimum and a maximum that are cheap to
 * compute. A `text` cell can be an empty string. An `other` type may not even support a test for equality.
 */
export const columnKinds = ['ordered', 'boolean', 'text', 'other'] as const

/** The statements and expressions of one database system. */
export interface SqlDialect {
  /** The statements that begin each session. They print nothing. */
  readonly settings: string
  /** Prints `[name]` for each database. */
  readonly databases: string
  /** Prints the tables, columns and foreign keys of the session's database; see `parseTableCatalog`. The default schema is printed as an empty string. */
  readonly catalog: string
  /**
   * Prints how many bytes the count may cause an overlay to copy into its writable layer. Absent if starting the server has already caused
   * those copies.
   */
  readonly copiedBytes?: string
  /** Prints the number of other sessions that run a statement of the count, and do not wait for a lock. */
  readonly busySessions: string
  readonly quote: (name: string) => string
  readonly quoteTable: (schema: string, name: string) => string
  /**
   * Returns two SQL aggregates for a column whose values cannot be ordered cheaply: the number of filled cells, and whether those cells
   * contain different values. `rows` is a table with a `where` clause.
   */
  readonly countCells: (cell: string, isText: boolean, rows: string) => [filled: string, varies: string]
  /** Returns a condition that is never NULL: whether the text of a cell begins with these bytes, which are given as hexadecimal digits. */
  readonly beginsWith: (cell: string, hex: string) => string
  /** Returns the condition that a cell is filled. */
  readonly isFilled: (cell: string, isText: boolean) => string
  /** Returns the hash of a filled cell, which is below 2³². */
  readonly hash: (cell: string, isText: boolean) => string
  /** Returns the first characters of a cell that is not binary, in a form that is compared byte by byte. */
  readonly toShortText: (cell: string) => string
  /** Ends a subquery whose columns the server should compute only once for each row. */
  readonly fence: string
  /** The operator that tests a text with a regular expression. */
  readonly matches: string
  /** Returns the first match of a regular expression, which must contain no quote. */
  readonly match: (text: string, pattern: string) => string
  /** Returns a JSON array of values that all have the same type. */
  readonly toJsonArray: (values: string) => string
}

const inDoubleQuotes = (name: string): string => `"${name.replaceAll('"', '""')}"`
const inBackticks = (name: string): string => `\`${name.replaceAll('`', '``')}\``

/**
 * The SQL for PostgreSQL. A partition or a child table counts as a part of its parent, so a release may repartition a table. That includes
 * the chunks of TimescaleDB.
 */
export const postgresqlDialect: SqlDialect = {
  // With `row_security` off, a row-level security policy causes an error instead of hiding rows. `client_connection_check_interval` makes
  // the server cancel the statement of a killed client. The join skips the settings that an older server lacks.
  settings: String.raw`set names 'utf8'; set search_path = pg_catalog;
    select count(set_config(name, value, false)) from pg_settings join (values
      ('default_transaction_read_only', 'on'), ('row_security', 'off'), ('client_connection_check_interval', '200'),
      ('statement_timeout', '0'), ('lock_timeout', '0'), ('transaction_timeout', '0'), ('jit', 'off'),
      ('max_parallel_workers_per_gather', '0'), ('application_name', 'instar-count')) as wanted (name, value) using (name) \gset`,
  databases:
    'select json_build_array(datname) from pg_database where datallowconn and not datistemplate order by datname;',
  catalog: `with tables as (
      select c.oid as id, case nspname when 'public' then '' else nspname end as space, relname,
        has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select') and not row_security_active(c.oid) as is_readable
      from pg_class c join pg_namespace n on n.oid = relnamespace
      where relkind in ('r', 'p') and nspname !~ '^(pg_|_timescaledb_|information_schema$)'
        and not exists (select from pg_inherits where inhrelid = c.oid)
        and not exists (select from pg_depend where classid = 'pg_class'::regclass and objid = c.oid and deptype = 'e'))
    select json_build_array(case when is_readable then 'table' else 'unreadable' end, space, relname) from tables
    union all select json_build_array('column', space, relname, attname, case
        when atttypid = any ('{int2,int4,int8,float4,float8,numeric,date,timestamp,timestamptz}'::regtype[]) then 'ordered'
        when atttypid = 'bool'::regtype then 'boolean' when typcategory = 'S' then 'text' else 'other' end)
      from tables join pg_attribute on attrelid = id join pg_type t on t.oid = atttypid where attnum > 0 and not attisdropped
    union all select json_build_array('key', space, relname, attname)
      from tables join pg_index on indrelid = id and indisprimary join pg_attribute on attrelid = id and attnum = any (indkey)
    union all select json_build_array('parent', child.space, child.relname, parent.space, parent.relname)
      from pg_constraint join tables child on child.id = conrelid join tables parent on parent.id = confrelid;`,
  // The overlay may copy the whole database, because PostgreSQL opens its files for writing even if it only reads them.
  copiedBytes: 'select pg_database_size(current_database());',
  busySessions: `select count(*) from pg_stat_activity
    where application_name = 'instar-count' and pid <> pg_backend_pid() and state = 'active' and wait_event_type is distinct from 'Lock';`,
  quote: inDoubleQuotes,
  quoteTable: (schema, name) => `${inDoubleQuotes(schema || 'public')}.${inDoubleQuotes(name)}`,
  countCells(cell, isText, rows) {
    const text = `${cell}::text collate "C"`
    const isFilled = postgresqlDialect.isFilled(cell, isText)
    const filled = `count(*) filter (where ${isFilled})`
    // The search ends at the first difference, so it reads only a few large values.
    const first = `select ${text} from ${rows} and ${isFilled} limit 1`
    return [filled, `${filled} > 1 and exists (select from ${rows} and ${isFilled} and ${text} <> (${first}))`]
  },
  // A conversion to the database's own encoding cannot fail.
  beginsWith: (cell, hex) =>
    `coalesce(position(decode('${hex}', 'hex') in convert_to(${cell}::text, getdatabaseencoding())) = 1, false)`,
  // Use `is distinct from null`, because `is not null` would test each field of a composite value separately.
  isFilled: (cell, isText) => (isText ? `${cell}::text collate "C" <> ''` : `${cell} is distinct from null`),
  // The text of a huge value can exceed the server's limit, so its stored size stands for it.
  hash: cell =>
    `(hashtext(case when pg_column_size(${cell}) > 10000000 then pg_column_size(${cell})::text else ${cell}::text end collate "C")::bigint + 2147483648)`,
  toShortText: cell => `left(${cell}::text, 64) collate "C"`,
  fence: 'offset 0',
  matches: '~',
  match: (text, pattern) => `substring(${text} from '${pattern}')`,
  toJsonArray: values => `to_json(array[${values}])`
}

/** The SQL for MariaDB and MySQL. Tables whose engine stores no rows in the server's files are left out. */
export const mariadbDialect: SqlDialect = {
  // Only MariaDB executes the `M!` comment in this statement. MySQL ignores it.
  settings: `set sql_mode = '', autocommit = 1, sql_big_selects = 1 /*M! , max_statement_time = 0 */;
    set session transaction read only;`,
  databases: `select json_array(schema_name) from information_schema.schemata
    where schema_name not in ('mysql', 'sys', 'information_schema', 'performance_schema') and schema_name not like '#mysql50#%'
    order by schema_name;`,
  catalog: `select json_array('table', '', table_name) from information_schema.tables
      where table_schema = database() and table_type in ('BASE TABLE', 'SYSTEM VERSIONED')
        and upper(coalesce(engine, '')) not in ('MEMORY', 'BLACKHOLE', 'MRG_MYISAM', 'FEDERATED', 'CONNECT', 'SPIDER', 'SPHINX', 'S3');
    select json_array('column', '', table_name, column_name, case
        when data_type in ('tinyint', 'smallint', 'mediumint', 'int', 'bigint', 'decimal', 'float', 'double', 'date', 'datetime', 'timestamp')
          then 'ordered'
        when character_set_name is not null then 'text' else 'other' end)
      from information_schema.columns where table_schema = database();
    select json_array('key', '', table_name, column_name) from information_schema.columns
      where table_schema = database() and column_key = 'PRI';
    select json_array('parent', '', table_name, '', referenced_table_name) from information_schema.referential_constraints
      where constraint_schema = database() and unique_constraint_schema = database();`,
  busySessions: `select count(*) from information_schema.processlist
    where id <> connection_id() and info like 'select json_array(%' and coalesce(state, '') not like 'Waiting for%';`,
  quote: inBackticks,
  quoteTable: (_, name) => inBackticks(name),
  // Detect different values by their checksums, in the same table scan that counts the cells. Each scan reads the large values anyway, so a
  // second scan would cost more than the checksums. An empty string has the checksum 0.
  countCells: (cell, isText) =>
    isText
      ? [`count(length(${cell}) > 0 or null)`, `variance(nullif(crc32(${cell}), 0)) > 0`]
      : [`count(${cell})`, `variance(crc32(cast(${cell} as binary))) > 0`],
  beginsWith: (cell, hex) => `left(cast(convert(${cell} using utf8mb4) as binary), ${hex.length / 2}) <=> x'${hex}'`,
  isFilled: (cell, isText) => (isText ? `length(${cell}) > 0` : `${cell} is not null`),
  hash: (cell, isText) => `crc32(${isText ? `convert(${cell} using utf8mb4)` : `cast(${cell} as binary)`})`,
  toShortText: cell => `left(convert(${cell} using utf8mb4), 64) collate utf8mb4_bin`,
  // A subquery that is not merged would be written to a temporary table, which costs more than a second hash.
  fence: '',
  matches: 'regexp',
  match: (text, pattern) => `regexp_substr(${text}, '${pattern}')`,
  toJsonArray: values => `json_array(${values})`
}
