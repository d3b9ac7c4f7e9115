import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { LocalPeer } from '@instar/local-network'
import { expect, onTestFinished, test } from 'vitest'
import { metricsOf } from '../fixtures/metrics.js'
import { Author, http, quickly } from '../fixtures/releases.js'
import { files } from './release.js'

const timeout = 240_000
const fast = `${quickly} --schedule eager`

/** Answers with its release and its data. Each step appends a word, so the data shows which ones have run, and how often. */
const release = (name: string, ...steps: string[]) => ({
  [`${name}/main.mjs`]: `
import { existsSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [data, port] = process.argv.slice(2)
const text = existsSync(data + '/text') ? readFileSync(data + '/text', 'utf8') : ''
createServer((_, response) => response.end(JSON.stringify('${name}:' + text))).listen(Number(port), '127.0.0.1')`,
  ...Object.fromEntries(
    steps.map(step => [`${name}/steps/${step}`, `#!/bin/sh\nprintf ' ${step}' >> "$INSTAR_DATA/text"`])
  )
})
const bundlesAt = ({ dataDirectory }: LocalPeer) =>
  readdirSync(join(dataDirectory, 'bundles')).filter(each => /^[0-9a-f]{64}$/.test(each))

test(
  'a beta, a stable fix and a final release leave the right data at each peer, and a fix for an old line moves no other peer',
  { timeout },
  async () => {
    const author = await Author.with({
      ...release('one'),
      ...release('beta', 'beta'),
      ...release('fix'),
      ...release('final', 'beta', 'final'),
      ...release('major', 'beta', 'final', 'major'),
      ...release('backport', 'beta', 'final')
    })
    const peers = await author.start('--program one --ready / -- {node} main.mjs {data} {port}', 3)
    const [first, tester = first, careful = first] = peers
    const read = () => Promise.all(peers.map(peer => http(peer, '/')))
    const choose = async (peer: LocalPeer, channel: string) => {
      await author.succeed(`peer policy channel ${channel} --data ${peer.dataDirectory}`)
      await first.until('sees the channel', status =>
        status.peers.some(each => each.peer === peer.id && (each.channel ?? 'stable') === channel)
      )
    }
    for (const peer of peers) await peer.until('serves', ({ served }) => served !== undefined)
    await choose(tester, 'beta')

    expect(await author.succeed(`release beta --channel beta --migrations steps ${fast}`)).toContain(
      'at 1 of 1 live peers in beta'
    )
    expect(await read()).toEqual(['one:', 'beta: beta', 'one:'])
    await author.succeed(`release fix ${fast}`)
    expect(await read()).toEqual(['fix:', 'beta: beta', 'fix:'])
    expect(await author.succeed('status --check')).toMatch(/runs +v3/)

    // Neither the operator nor the author can put the fix on the data of the beta.
    await choose(tester, 'stable')
    expect((await tester.status()).channelWait).toContain('stays at version 2 until the channel stable has caught up')
    await choose(tester, 'beta')
    expect(await author.fail(2, `promote 3 beta ${fast}`)).toContain('was not built on version 2')

    const plan = await author.succeed(`release final --channel all ${fast}`)
    expect(plan).toMatch(/stable +2 +v3 → v4\s+beta +1 +v2 → v4/)
    for (const words of ['runs the steps beta, final.', 'runs the step final.']) expect(plan).toContain(words)
    expect(await read()).toEqual(['final: beta final', 'final: beta final', 'final: beta final'])

    await choose(careful, 'v1')
    await author.succeed(`release major --channel stable,beta ${fast}`)
    expect(await author.fail(2, `release backport --channel v1 ${fast}`)).toMatch(/built on version 5\?.*--from 4/)
    await author.succeed(`release backport --channel v1 --from 4 ${fast}`)
    expect(await read()).toEqual(['major: beta final major', 'major: beta final major', 'backport: beta final'])
    for (const peer of peers) expect((await peer.status()).problems).toEqual([])
    // Operators alert if these two differ, so a release of another channel must not count.
    expect(await metricsOf(first)).toContain('instar_version{is="running"} 5\ninstar_version{is="newest"} 5\n')
    expect(await metricsOf(careful)).toContain('instar_version{is="running"} 6\ninstar_version{is="newest"} 6\n')
  }
)

test(
  'a ticket fixes the channel of a newcomer, and a beta of a class is promoted but cannot bring a transform',
  { timeout },
  async () => {
    const author = await Author.with({ ...files, 'next.ts': files['fixed.ts'].replace('fixed', 'next') })
    const [first] = await author.start('--class first.ts', 1)
    await first.until('serves', ({ served }) => served !== undefined)
    await http(first, '/add', [150])
    expect(await author.fail(2, `release move.ts --channel beta ${fast}`)).toContain('add stable to --channel')
    await author.succeed(`release fixed.ts --channel beta ${fast}`)

    const ticket = (await author.run('ticket --keys keys --channel beta')).out.trim()
    const tester = new LocalPeer('tester', author.path('tester'), () => Promise.resolve(ticket))
    onTestFinished(() => tester.stop())
    await tester.start({ words: ['--http', '0'] })
    await tester.until('serves', ({ served }) => served !== undefined)
    expect([await http(first, '/read'), await http(tester, '/read')]).toEqual(['first 150', 'fixed 0'])
    expect(bundlesAt(tester)).toHaveLength(1)
    expect(await author.fail(2, 'peer policy channel stable --data tester')).toContain('has fixed the channel beta')

    await author.succeed(`promote 2 stable ${fast}`)
    expect(await http(first, '/read')).toBe('fixed 150')

    await first.until('sees the tester', ({ peers }) => peers[0]?.running === 2)
    await author.succeed(`release next.ts --channel beta ${fast}`)
    expect(await http(tester, '/read')).toBe('next 0')
    await author.succeed(`revert ${fast}`)
    expect([await http(first, '/read'), await http(tester, '/read')]).toEqual(['fixed 150', 'fixed 0'])
    expect(await first.status()).toMatchObject({ running: { version: 3 }, newest: 5, problems: [] })
  }
)
