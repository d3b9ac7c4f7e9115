// Plants losses in real database servers: two in containers, and a declared one.

import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { createTemporaryFolder } from '../../packages/program/test/files/folders.js'
import { writeImage } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { fetchJson } from '../fixtures/releases.js'
import { startNotes } from './notes-in-postgresql.js'
import { createStackWorkspace, options, withHealthCheck, writeStack } from './stacks.js'

const password = 'horse-battery'

/** Each image starts as root, and runs `$SQL` before it listens. PostgreSQL admits only its own user, as Debian's package does. */
const scripts = {
  postgresql: `PATH=/usr/lib/postgresql/17/bin:$PATH as='chroot --userspec=999:999 /'
    [ -e $PGDATA ] || $as initdb --no-sync --auth-local=peer --auth-host=reject
    rm -f $PGDATA/postmaster.pid
    echo "$SQL" | $as postgres --single -F postgres
    exec $as postgres -F -h '*' -p 5433 -k /run`,
  mariadb: `set -- --no-defaults --user=postgres --datadir=/db --innodb-log-file-size=8M
    [ -e /db/mysql ] || mariadb-install-db "$@" --force --skip-test-db
    echo "create database if not exists shop;
      grant all on shop.* to app identified by '$MARIADB_PASSWORD';
      alter user root@localhost identified by 'random';
      use shop;
      $SQL;" > /run/first.sql
    exec mariadbd "$@" --port=3307 --socket=/run/socket --init-file=/run/first.sql`
}

/** Leaves out large files that the servers do not need, because each release reads both images. */
function loadLayer(name: string): Buffer {
  const cwd = createTemporaryFolder(tmpdir())
  const unused = [
    'libLLVM*',
    'libz3*',
    '*perl*',
    'doc',
    'man',
    'share/locale',
    'i18n',
    'gconv',
    'bitcode',
    'bin/mariadb-[!i]*'
  ]
  const archive = join(import.meta.dirname, `../../.cache/software/${name}-trixie.tar`)
  execFileSync('tar', [...unused.map(each => `--exclude=${each}`), '-xf', archive], { cwd })
  return execFileSync('tar', ['-c', '.'], { cwd, maxBuffer: Infinity })
}

function toServices(postgresql: string, mariadb: string, PGDATA = '/db/first') {
  const server = (name: string, port: number, environment: object) => ({
    image: `./${name}`,
    volumes: [`${name}:/db`],
    expose: [port],
    environment,
    healthcheck: { test: 'case $$(cat /proc/net/tcp) in *" 0A "*) ;; *) exit 1; esac' }
  })
  return {
    app: { ...withHealthCheck, ports: ['80'], environment: { POSTGRES_USER: 'app' } },
    postgresql: server('postgresql', 5433, { SQL: postgresql, PGDATA }),
    mariadb: server('mariadb', 3307, { SQL: mariadb, MARIADB_USER: 'app', MARIADB_PASSWORD: password })
  }
}

test(
  'R28: losses in the servers of a compose file stop a release, and renamed tables pass',
  { ...options, ...needs('the files of .ci/fetch-software'), timeout: 1_200_000 },
  async () => {
    const top = { volumes: { postgresql: {}, mariadb: {} } }
    const first = toServices(
      'create table if not exists notes as select i, md5(i::text) as text from generate_series(1, 300) i',
      'create table if not exists orders as select seq, md5(seq) as address from seq_1_to_100'
    )
    const author = await createStackWorkspace(first, { 'www/index.html': 'home', 'bin/psql': '#!/bin/sh\nexit 2' }, top)
    for (const [name, script] of Object.entries(scripts))
      await writeImage(author.path(name), {
        layers: [
          loadLayer(name),
          {
            start: `#!/bin/sh -e\nchown 999 /db /run\n${script}`,
            'etc/passwd': 'root:x:0:0::/:\npostgres:x:999:999::/:\n'
          }
        ],
        config: { Cmd: ['/start'] }
      })
    await author.succeed('network create --no-passphrase --program compose.yaml --start-timeout 3m')
    const peer = author.network.addPeer('first')
    await startAsOrdinaryUser(peer, { words: ['--http', '0'] })
    await peer.until('serves', ({ served }) => served !== undefined, 300_000)
    const release = 'release compose.yaml --yes --stable 1s'
    const count = async () => (await peer.status()).count

    writeStack(author, toServices('', `update orders set address = 'unknown'`, '/db/second'), top)
    expect(await author.fail(1, release)).toContain('notes: 300 rows before, 0 after')
    expect(await count()).toMatchObject({
      gaps: [],
      losses: [{ name: 'notes' }, { kind: 'variety', name: 'orders.address' }]
    })

    // The replay of this read mutes the copy (R23).
    expect(await (await fetch(peer.httpUrl, { headers: { cookie: 'session=1' } })).text()).toBe('home')
    writeStack(
      author,
      toServices('alter table if exists notes rename to memos', 'rename table if exists orders to sales'),
      top
    )
    await author.succeed(release)
    expect((await peer.status()).replay).toMatchObject({ reads: 1 })
    expect(await count()).toMatchObject({ counted: { tables: 2, rows: 400 }, gaps: [], losses: [] })
    expect(readFileSync(join(peer.dataDirectory, 'log'), 'utf8')).not.toMatch(new RegExp(`${password}|"column`))
  }
)

test(
  'R28: a migration that empties a declared database never reaches it',
  { ...needs('PostgreSQL', 'bubblewrap'), timeout: 600_000 },
  async () => {
    const { peer, release } = await startNotes()
    await release('delete from notes')
    await peer.until('has counted', ({ count }) => count !== undefined)
    expect((await peer.status()).count?.losses).toEqual([{ kind: 'rows', name: 'notes', before: 1, after: 0 }])
    expect(await fetchJson(peer, '/')).toBe('one||old')
  }
)
