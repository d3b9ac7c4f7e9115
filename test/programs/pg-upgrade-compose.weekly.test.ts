import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { writeImage, type Layer } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace } from '../fixtures/releases.js'
import { startServingPeer, untilRunsVersion } from './shell-image.js'
import { options, pollOptions } from './stacks.js'

test(
  'a compose file takes PostgreSQL from 16 to 17 as docs/start/postgresql.md says',
  { ...options, ...needs('the files of .ci/fetch-software'), timeout: 900_000 },
  async () => {
    const root = join(import.meta.dirname, '../..')
    const [compose = '', script = ''] =
      readFileSync(join(root, 'docs/start/postgresql.md'), 'utf8').match(/(?<=^```\w+\n)[^`]+/gm) ?? []
    const author = await AuthorWorkspace.with({ 'convert.sh': script })
    const words = [
      '-cC',
      join(root, '.cache/software/postgresql-16.14'),
      '--transform=s,^,instar/release/,S',
      '--exclude=*.a',
      'bin',
      'lib',
      'share'
    ]
    const own: Layer = {
      'etc/passwd': 'postgres:x:999:999::/:/bin/sh\n',
      'var/lib/postgresql/data/': { uid: 999 },
      'tmp/': { mode: 0o1777 },
      'usr/lib/postgresql/16': { type: 'symlink', linkname: '/instar/release' },
      start:
        '#!/bin/sh -e\nPATH=/usr/lib/postgresql/$1/bin:$PATH\n[ -e $PGDATA/base ] || initdb\nshift\nexec "$@" -h "*" -k /tmp'
    }
    await writeImage(author.path('postgres-16-and-17.tar'), {
      layers: [
        readFileSync(join(root, '.cache/software/postgresql-trixie.tar')),
        execFileSync('tar', words, { maxBuffer: Infinity }),
        own
      ],
      config: { User: 'postgres', Env: ['PGDATA=/var/lib/postgresql/data'], ExposedPorts: { '5432/tcp': {} } }
    })
    const write = (text: string, major: number) =>
      writeFileSync(
        author.path('compose.yaml'),
        text.replace('postgres:17', `./postgres-16-and-17.tar\n    entrypoint: /start ${major}`)
      )
    const plain = compose.replace(/ +depends_on:.*\n(?=volumes:)/s, '')
    const query = (sql: string) =>
      execFileSync(
        join(root, 'bin/instar'),
        'exec --data peer-1 db -- /instar/release/bin/psql -qAt -h /tmp'.split(' '),
        { cwd: author.path('.'), input: sql, encoding: 'utf8' }
      )
    const look = 'TABLE notes; SHOW server_version'
    write(plain, 16)
    await author.succeed('network create --no-passphrase --program compose.yaml')
    const peer = author.network.addPeer('first')
    await startServingPeer(peer)
    await expect.poll(() => query(`CREATE TABLE notes AS SELECT 'kept'; ${look}`), pollOptions).toMatch(/^kept\n16/)
    write(plain, 17)
    expect(await author.fail(1, 'release compose.yaml --yes')).toContain('docs/start/postgresql.md')
    write(compose, 17)
    await author.succeed('release compose.yaml --yes --stable 1h --no-wait')
    // `pg_upgrade` runs twice: in the rehearsal, and in the upgrade.
    await peer.until('runs version 3', ({ running }) => running.version === 3, 300_000)
    expect((await peer.status()).count).toMatchObject({
      counted: { tables: 1, rows: 1 },
      gaps: [expect.stringContaining('no health check')]
    })
    await author.succeed('restart')
    await expect.poll(() => query(look), pollOptions).toMatch(/^kept\n17/)
    await peer.control.rollBack(3)
    await untilRunsVersion(peer, 1)
    await expect.poll(() => query(look), pollOptions).toMatch(/^kept\n16/)
  }
)
