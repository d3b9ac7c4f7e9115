import { execFileSync } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Author, http, quickly } from '../fixtures/releases.js'

/** Appends the path of each request to its file, and answers with its release and that file. Release one refuses migrated data. */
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
  { timeout: 300_000 },
  async () => {
    const author = await Author.with({
      'one/main.mjs': server('one'),
      'one/old': '',
      'two/main.mjs': server('two'),
      'two/migrate': '#!/bin/sh\nprintf M >> "$1/text"'
    })
    const pack =
      'chmod +x two/migrate; for each in one two; do mkdir $each/empty; tar czf $each.tar.gz $each; rm -r $each; done'
    execFileSync('sh', ['-ec', pack], { cwd: author.path('.') })
    const [peer] = await author.start('--program one.tar.gz -- {node} main.mjs {port} {data}', 1)
    await peer.until('serves', ({ served }) => served !== undefined)
    await http(peer, '/a')

    expect(await author.succeed(`release two.tar.gz ${quickly}`)).toContain(
      '  added   migrate\n  changed main.mjs\n  removed old\n'
    )
    await http(peer, '/b')
    expect(await author.fail(1, `revert ${quickly}`)).toMatch(/revert --on current.*revert --on snapshot/)
    await author.succeed(`revert --on current ${quickly}`)
    expect(await http(peer, '/')).toBe('one ab')

    await author.succeed(`release two.tar.gz --migrate ./migrate\t{data} ${quickly}`)
    expect(await http(peer, '/c')).toBe('two abMc')
    expect(await author.fail(1, `revert --on current ${quickly}`)).toContain('try instar revert --on snapshot')
    const reverting = author.succeed(`revert --on snapshot ${quickly}`)
    await peer.until('asks its operator', ({ problems }) =>
      problems.some(each => each.includes('instar peer approve 6'))
    )
    expect(await http(peer, '/d')).toBe('two abMcd')
    await author.succeed('peer approve 6')
    expect(await reverting).toContain('returns to its SNAPSHOT')
    expect(await http(peer, '/')).toBe('one ab')
    const { setAside } = await peer.until('has set the writes aside', status => status.setAside.length > 0)
    expect(await readFile(join(setAside[0]!.path, 'text'), 'utf8')).toBe('abMcd')
  }
)
