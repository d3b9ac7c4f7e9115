import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { buildMariadbClientCommand } from '../../src/count/server-clients.js'
import { mariadbDialect } from '../../src/count/sql-dialects.js'
import { createTemporaryFolder } from '../files/folders.js'
import { countRowsWithClient, takeInventoryWithClient } from './clients.js'
import { expectFindingsOfMigrations } from './migrations.js'

const schema = `create database shop; use shop; set sql_mode = ansi_quotes;
  create table users (id int primary key, name varchar(9) charset latin1, mood enum ('', 'a'), admin bit, bio text) with system versioning;
  insert into users (id, name, mood, admin) values (1, 'a', '', 1), (2, 'A', 'a', 1), (3, '', 'a', null), (4, '', '', 0);
  delete from users where id = 4;
  create table "o\`é;" (who int references users (id), json json, at point, data longblob, uuid uuid);
  insert into "o\`é;" values (1, '{}', point(1, 1), 'a', uuid()), (1, '[]', point(1, 1), 'b', uuid());
  create table events (day int) engine aria partition by hash (day) partitions 2; insert into events values (1), (2);
  create view seen as select * from users; create sequence numbers; create table online (id int) engine memory;
  grant all on shop.* to app identified by 'a $b'`

const tables = [
  'events 2 day~2',
  'o`é; 2 at=2 data~2 json~2 uuid~2 who=2 →users',
  'users 3 admin=2 bio=0 id~3 mood=2 name~2'
]

it(
  'counts all kinds of tables in MariaDB, with the logins of the usual images',
  { ...needs('root', 'the files of .ci/fetch-software'), timeout: 300_000 },
  async () => {
    const { root, sql } = await startMariadb()
    const client = buildMariadbClientCommand(
      { executable: '/usr/sbin/mariadbd', ports: [], sockets: ['/socket'] },
      'shop'
    )
    const count = (env: Record<string, string>) => countRowsWithClient(mariadbDialect, ['chroot', root, ...client], env)
    sql(schema)
    expect(await count({})).toEqual(tables)
    sql(`alter user root@localhost identified by 'random'`)
    writeFileSync(join(root, 'secret'), 'random\n')
    expect(await count({ MARIADB_ROOT_PASSWORD: 'wrong' })).toEqual([expect.stringContaining('accepts no login')])
    expect(await count({ MARIADB_ROOT_PASSWORD_FILE: '/secret' })).toEqual(tables)
    expect(await count({ FILE__MYSQL_ROOT_PASSWORD: '/secret' })).toEqual(tables)
    expect(await count({ MYSQL_USER: 'app', MYSQL_PASSWORD: 'a $b' })).toEqual(tables)
  }
)

it(
  'judges migrations in MariaDB as in SQLite',
  { ...needs('root', 'the files of .ci/fetch-software'), timeout: 300_000 },
  async () => {
    const { root, sql } = await startMariadb()
    const client = buildMariadbClientCommand(
      { executable: '/usr/sbin/mariadbd', ports: [], sockets: ['/socket'] },
      'shop'
    )
    sql('create database shop')
    await expectFindingsOfMigrations({
      run: statements => void sql(`use shop; set sql_mode = no_backslash_escapes; ${statements}`),
      count: declared => takeInventoryWithClient([mariadbDialect, ['chroot', root, ...client], {}], declared)
    })
  }
)

async function startMariadb() {
  const root = createTemporaryFolder(tmpdir())
  execFileSync('tar', ['-xf', join(import.meta.dirname, '../../../../.cache/software/mariadb-trixie.tar'), '-C', root])
  execFileSync('mknod', [join(root, 'dev/null'), 'c', '1', '3'])
  writeFileSync(join(root, 'etc/passwd'), 'root:x:0:0::/:\n')
  const options = ['--no-defaults', '--datadir=/data', '--user=root', '--innodb-log-file-size=8M']
  execFileSync('chroot', [root, 'mariadb-install-db', ...options, '--force', '--skip-test-db'], { stdio: 'pipe' })
  const server = spawn('chroot', [root, 'mariadbd', ...options, '--skip-networking', '--socket=/socket'], {
    stdio: 'ignore'
  })
  const exited = once(server, 'exit')
  onTestFinished(async () => {
    server.kill('SIGKILL')
    await exited
  })
  const client = [root, 'mariadb', '--no-defaults', '--socket=/socket', '--default-character-set=utf8mb4']
  const sql = (input: string) => execFileSync('chroot', client, { input, encoding: 'utf8', stdio: 'pipe' })
  await expect.poll(() => sql('select 1'), { timeout: 60_000 }).toContain('1')
  return { root, sql }
}
