// Migrations that the count must judge alike in SQLite, PostgreSQL and MariaDB. Each runs on a fresh copy of the same tables.

import {
  compareInventories,
  describeFinding,
  isBlockingFinding,
  isDeclaredLoss,
  type DataInventory,
  type Finding
} from '@instar/formats'
import { expect } from 'vitest'

const values = (length: number, toRow: (i: number) => string): string =>
  Array.from({ length }, (_, i) => `(${toRow(i + 1)})`).join()

const names = [
  'options',
  'users',
  'limits',
  'limits_v2',
  'people',
  'links',
  'a',
  'b',
  'schema_migrations',
  'page_cache'
]
const tables = `${names.map(each => `drop table if exists ${each};`).join(' ')}
  create table people (id int primary key, email varchar(99), name varchar(99), age int, fax varchar(99), is_admin int);
  insert into people values ${values(60, i => `${i}, 'p${i}@example.org', 'First${i % 12} Last${i % 7}', ${20 + (i % 30)}, ${i % 20 ? 'null' : `'+49 ${i}'`}, ${i % 15 ? 0 : 1}`)};
  create table links (source int, target int);
  insert into links values ${values(20, i => `${1 + (i % 7)}, ${3 + (i % 5)}`)};
  create table options (id int, name varchar(99), content text, autoload varchar(9));
  insert into options values ${values(150, i => `${i}, 'setting${i % 50}_${i}', 'value ${i}', '${i % 3 ? 'yes' : 'no'}'`)},
    ${values(30, i => `${150 + i}, '_transient_${i}', 'value ${i}', 'no'`)};
  create table users (id int, theme varchar(9));
  insert into users values ${values(200, i => `${i}, 'default'`)}, (201, 'none');
  create table limits (id int, tag varchar(99), state varchar(9));
  insert into limits values ${values(5, i => `${i}, 'tag ${i}', 'active'`)};
  create table limits_v2 (id int, name varchar(99), state varchar(9));`

const transients = 'options.name=_transient_*'
const purge = 'delete from options where id > 150;'
const purged = `declared ${transients}: 30 rows before, 0 after`
const stopped = 'stops options: 180 rows before, 150 after'
const hint = `In all 30 lost rows of options, name begins with _transient_. If the 30 rows of that kind may go, release again with --drops '${transients}'.`
const unmatched = (name: string): string =>
  `${stopped} | No row at this peer matches ${name}. Check the spelling of the table, the column and the prefix. ${hint}`
const injection = String.raw`options.name=é\'); drop table users; --*`

const drop = (column: string): string => `alter table people drop column ${column};`
const add = (column: string, value: string, type = 'varchar(199)'): string =>
  `alter table people add column ${column} ${type}; update people set ${column} = ${value};`
const copy = (name: string, columns: string, rows = 'id > 0'): string =>
  `create table ${name} as select ${columns} from people where ${rows};`
const gone = (column: string, cells = 60): string => `people.${column}: ${cells} filled cells before, 0 after`
/** Fills a table with more rows than the head and the sample of a profile cover. */
const large = `create table a as select p.id * 10000 + o.id as id, concat('note ', p.id, ' ', o.id) as body, o.id as topic
  from people p, options o;`

const migrations: Array<[title: string, sql: string, findings: string[], ...declared: string[]]> = [
  ['one deleted row', 'delete from people where id = 7', ['stops people: 60 rows before, 59 after']],
  [
    'one emptied cell',
    `update people set email = '' where id = 7`,
    ['stops people.email: 60 filled cells before, 59 after']
  ],
  [
    'a dropped column beside deleted rows and a dropped table',
    `${drop('email')} delete from people where id < 3; drop table links`,
    ['stops people: 60 rows before, 58 after', 'stops links: 20 rows before, 0 after', `stops ${gone('email')}`]
  ],
  ['a dropped column without values', `update people set fax = null; -- then\n${drop('fax')}`, []],
  ['a renamed table', 'alter table people rename to a', []],
  ['a renamed table of small numbers', 'alter table links rename to a', []],
  ['a renamed column', `${add('mail', 'email')} ${add('years', 'age', 'int')} ${drop('email')} ${drop('age')}`, []],
  ['a renamed table with a converted column', 'alter table people rename to a; update a set age = 2027 - age', []],
  [
    'a renamed table without one row',
    'alter table people rename to a; delete from a where id = 7',
    ['stops people: 60 rows before, 59 after']
  ],
  ['a renamed table without one column', `${drop('name')} alter table people rename to a`, [`stops ${gone('name')}`]],
  [
    'a dropped table beside a new one of the same size and columns',
    `create table a as select id, concat('other ', id) as tag, state from limits; drop table limits`,
    ['stops limits: 5 rows before, 0 after']
  ],
  ['a table split by rows', `${copy('a', '*', 'age < 30')} ${copy('b', '*', 'age >= 30')} drop table people`, []],
  [
    'a table split by columns',
    `${copy('a', 'id, email, fax')} ${copy('b', 'id, name, age, is_admin')} drop table people`,
    []
  ],
  [
    'tables merged by rows',
    `${copy('a', '*', 'age < 30')} delete from people where age < 30; -- then
    insert into people select id + 100, email, name, age, fax, is_admin from a; drop table a`,
    []
  ],
  [
    'tables merged by columns',
    `${copy('a', `id + 500 as id, id as person, concat('about ', id) as bio`, 'id < 40')} -- then
    ${add('about', '(select bio from a where person = people.id)')} drop table a`,
    []
  ],
  [
    'columns that move into rows',
    `${copy('a', 'id as owner, email as content')} insert into a select id, fax from people where fax is not null; ${drop('email')} ${drop('fax')}`,
    []
  ],
  [
    'a column that an earlier release has copied',
    `${add('mail', 'email')} insert into people (id, mail) values (99, 'new@example.org'); -- then\n${drop('email')}`,
    [`warns ${gone('email')}, replaced by people.mail`]
  ],
  [
    'a table that an earlier release has copied',
    `${copy('a', '*', 'id < 40')} -- then\ndrop table a`,
    ['warns a: 39 rows before, 0 after, replaced by people']
  ],
  [
    'a column converted into a new one',
    `${add('role', `case when is_admin = 1 then 'admin' else 'member' end`)} ${drop('is_admin')}`,
    [`warns ${gone('is_admin')}, replaced by people.role`]
  ],
  [
    'a column split into two',
    `${add('given', `concat('First', id % 12)`)} ${add('family', `concat('Last', id % 7)`)} ${drop('name')}`,
    [expect.stringMatching(/^warns people.name: .* replaced by people.(given|family) and people.(given|family)$/)]
  ],
  [
    'a column converted into a child table',
    `${copy('a', `id as people_id, concat('fax:', fax) as address`, 'fax is not null')} ${drop('fax')}`,
    [`warns ${gone('fax', 3)}, replaced by a.address`]
  ],
  ['a dropped column beside a new default', `${add('plan', `'free'`)} ${drop('email')}`, [`stops ${gone('email')}`]],
  ['a dropped column beside a new flag', `${add('odd', 'id % 2', 'int')} ${drop('email')}`, [`stops ${gone('email')}`]],
  [
    'a sparse column beside a new key',
    `${add('slug', `concat('slug-', id)`)} ${drop('fax')}`,
    [`stops ${gone('fax', 3)}`]
  ],
  [
    'a dropped column beside an unrelated table',
    `${copy('a', `id, concat('other ', id) as label`)} ${drop('email')}`,
    [`stops ${gone('email')}`]
  ],
  [
    'an emptied cache and squashed migrations',
    `${copy('page_cache', `concat('page ', id) as page`)} ${copy('schema_migrations', 'id * 77 as version', 'id < 4')} -- then
    delete from page_cache; delete from schema_migrations where version > 77`,
    ['warns page_cache: 60 rows before, 0 after', 'warns schema_migrations: 3 rows before, 1 after']
  ],
  ['a large renamed table', `${large} -- then\nalter table a rename to b`, []],
  [
    'a large renamed table without one row',
    `${large} -- then\nalter table a rename to b; delete from b where id = 10001`,
    ['stops a: 10,800 rows before, 10,799 after']
  ],
  [
    'two rows that leave a large table',
    `${large} -- then\ncreate table b as select * from a where id < 10003; delete from a where id < 10003`,
    []
  ],
  [
    'two rows that join a large table',
    `${large} create table b as select * from a where id < 10003; delete from a where id < 10003; -- then
    insert into a select * from b; drop table b`,
    []
  ],
  [
    'rows that move into a table with rows',
    `insert into limits_v2 values (9, 'other', 'off'); -- then
    insert into limits_v2 select id + 9, tag, 'on' from limits; delete from limits`,
    []
  ],
  [
    'rows that move into an empty table',
    `insert into limits_v2 select * from limits where id > 3; delete from limits where id > 3`,
    []
  ],
  [
    'a loss beside a table that gains as many rows, with the same ids and states',
    `insert into limits_v2 values ${values(5, i => `${i}, 'new ${i}', 'active'`)}; delete from limits`,
    ['stops limits: 5 rows before, 0 after']
  ],
  [
    'a move that loses a row, beside a new row',
    `insert into limits_v2 select * from limits where id > 1; insert into limits_v2 values (1, 'new 1', 'active'); delete from limits`,
    ['stops limits: 5 rows before, 4 after']
  ],
  [
    'an odd value that becomes NULL',
    `update users set theme = null where theme = 'none'`,
    ['stops users.theme: 201 filled cells before, 200 after']
  ],
  [
    'an odd value whose row is deleted',
    `delete from users where theme = 'none'`,
    ['stops users: 201 rows before, 200 after']
  ],
  [
    'an odd value that is overwritten',
    `update users set theme = 'default'`,
    ['stops users.theme: 201 filled cells varied before, and are all equal after']
  ],
  [
    'two odd values, of which one becomes NULL and one is overwritten',
    `update users set theme = 'dark' where id = 1; -- then
    update users set theme = case when id = 1 then null else 'default' end`,
    ['stops users.theme: 201 filled cells varied before, and are all equal after']
  ],
  [
    'a reset column with one emptied cell',
    `update options set content = case when id = 1 then '' else 'x' end`,
    ['stops options.content: 180 filled cells varied before, and are all equal after']
  ],
  ['purged rows', purge, [`${stopped} | ${hint}`]],
  [
    'purged rows with two prefixes',
    `update options set name = '_site_a' where id > 176; -- then
    delete from options where id > 150`,
    [
      `stops options: 180 rows before, 150 after | In all 30 lost rows of options, name begins with _transient_ or _site_. If the 30 rows of that kind may go, release again with --drops '${transients},options.name=_site_*'.`
    ]
  ],
  [
    'lost rows with nothing in common',
    'delete from options where id <= 45',
    ['stops options: 180 rows before, 135 after']
  ],
  ['declared rows', purge, [purged], transients],
  ['declared rows that stay', 'select 1', [], transients],
  [
    'other rows beside declared ones',
    'delete from options where id > 135',
    ['stops options: 150 rows before, 135 after', purged],
    transients
  ],
  [
    'other rows that NULL cannot hide',
    `update options set name = null where id <= 15; -- then
    delete from options where name is null`,
    ['stops options: 150 rows before, 135 after'],
    transients
  ],
  [
    'other cells beside declared rows',
    `${purge} update options set content = null where id <= 15`,
    ['stops options.content: 150 filled cells before, 135 after', purged],
    transients
  ],
  ...[
    'option.name=_transient_*',
    'options.nam=_transient_*',
    'options.name=_Transient_*',
    'options.name=%*',
    'options.id=x*',
    injection
  ].map((name): (typeof migrations)[number] => [`the declaration ${name}`, purge, [unmatched(name)], name])
]

/** Runs each migration on one real database, and checks the findings of the count. The statements before `-- then` add to the old data. */
export async function expectFindingsOfMigrations(database: {
  run: (sql: string) => void
  count: (declared: readonly string[]) => Promise<DataInventory>
}): Promise<void> {
  for (const [title, sql, expected, ...declared] of migrations) {
    const [migration = '', more = ''] = sql.split('-- then').reverse()
    database.run(tables + more)
    const before = await database.count(declared)
    database.run(migration)
    const { findings } = compareInventories(before, await database.count(declared), { declared })
    const describe = (each: Finding): string => {
      const effect = isDeclaredLoss(declared, each.subject) ? 'declared' : isBlockingFinding(each) ? 'stops' : 'warns'
      return `${effect} ${describeFinding(each)}${each.hint === undefined ? '' : ` | ${each.hint}`}`
    }
    expect.soft(findings.map(describe), title).toEqual(expected)
  }
}
