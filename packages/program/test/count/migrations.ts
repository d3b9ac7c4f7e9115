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

const tables = `drop table if exists options; drop table if exists users; drop table if exists limits; drop table if exists limits_v2;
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

const migrations: Array<[title: string, sql: string, findings: string[], ...declared: string[]]> = [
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
    ['stops limits: 5 rows before, 0 after']
  ],
  [
    'an odd value that becomes NULL',
    `update users set theme = null where theme = 'none'`,
    ['warns users.theme: 201 filled cells before, 200 after']
  ],
  ['an odd value whose row is deleted', `delete from users where theme = 'none'`, []],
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
    'purged rows with two prefixes, and one further row',
    `update options set name = '_site_a' where id > 176; -- then
    delete from options where id > 149`,
    [
      `stops options: 180 rows before, 149 after | In 30 of the 31 lost rows of options, name begins with _transient_ or _site_. If the 30 rows of that kind may go, release again with --drops '${transients},options.name=_site_*'.`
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
    const { findings, gaps } = compareInventories(before, await database.count(declared), { declared })
    const describe = (each: Finding): string => {
      const effect = isDeclaredLoss(declared, each.subject) ? 'declared' : isBlockingFinding(each) ? 'stops' : 'warns'
      return `${effect} ${describeFinding(each)}${each.hint === undefined ? '' : ` | ${each.hint}`}`
    }
    expect.soft([...gaps, ...findings.map(describe)], title).toEqual(expected)
  }
}
