import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { startPostgresql } from '../fixtures/postgresql-server.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

/** Appends the path of each request to a file in each folder, and answers with its release and those files. Release one refuses migrated data. */
const server = (release: string): string => `
import { appendFileSync, readdirSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [port, ...folders] = process.argv.slice(2)
const add = text => folders.map(folder => (appendFileSync(folder + '/text', text), readFileSync(folder + '/text', 'utf8')))
readdirSync('empty')
if ('${release}' === 'one' && add('')[0].includes('M')) process.exit(1)
createServer(({ url }, response) => response.end(JSON.stringify(['${release}', ...add(url.slice(1))].join(' ')))).listen(Number(port), '127.0.0.1')`

test(
  'a committed program returns to its old release on the current data, or with approval on the snapshot',
  { ...needs('PostgreSQL'), timeout: 300_000 },
  async () => {
    const database = await startPostgresql()
    const author = await AuthorWorkspace.with({
      binding: `own:${database.create('notes')}`,
      'one/main.mjs': server('one'),
      'one/old': '',
      'two/main.mjs': server('two'),
      'two/steps/migrate': '#!/bin/sh\nprintf M >> "$INSTAR_DATA/text"'
    })
    const pack = 'for each in one two; do mkdir $each/empty; tar czf $each.tar.gz $each; rm -r $each; done'
    execFileSync('sh', ['-ec', pack], { cwd: author.path('.') })
    const [peer] = await author.start(
      '--program one.tar.gz --volume more:folder --volume db:postgresql -- {node} main.mjs {port} {data} {more}',
      1
    )
    await author.succeed('service config --set database.db --file binding')
    await peer.until('serves', ({ served }) => served !== undefined)
    await fetchJson(peer, '/a')

    expect(await author.succeed(`release two.tar.gz ${quickReleaseOptions}`)).toContain(
      '    added   steps/migrate\n    changed main.mjs\n    removed old\n'
    )
    await fetchJson(peer, '/b')
    database.sql('notes', "create table notes as select 'old'")
    expect(await author.fail(1, `revert ${quickReleaseOptions}`)).toMatch(/revert --on current.*revert --on snapshot/)
    await author.succeed(`revert --on current ${quickReleaseOptions}`)
    expect(await fetchJson(peer, '/')).toBe('one ab ab')

    await author.succeed(`release two.tar.gz --migrations steps ${quickReleaseOptions}`)
    expect(await fetchJson(peer, '/c')).toBe('two abMc abc')
    database.sql('notes', "insert into notes values ('newer')")
    expect(await author.fail(1, `revert --on current ${quickReleaseOptions}`)).toContain(
      'try instar revert --on snapshot'
    )
    const reverting = author.succeed(`revert --on snapshot ${quickReleaseOptions}`)
    await peer.until('asks its operator', ({ problems }) =>
      problems.some(each => each.includes('instar peer approve 6'))
    )
    expect(await fetchJson(peer, '/d')).toBe('two abMcd abcd')
    await author.succeed('peer approve 6')
    expect(await reverting).toContain('sets all newer writes aside')
    expect(await fetchJson(peer, '/')).toBe('one ab ab')
    expect(database.sql('notes', 'table notes')).toBe('old')
    const textOf = (path: string) =>
      path.endsWith('.dump') ? database.textOfDump(path) : readFileSync(join(path, 'text'), 'utf8')
    const setAside = async () =>
      (await peer.status()).setAside?.filter(each => each.version === 4).map(each => textOf(each.path))
    await expect
      .poll(setAside, { timeout: 60_000 })
      .toEqual(expect.arrayContaining(['abMcd', 'abcd', expect.stringContaining('newer')]))
  }
)
