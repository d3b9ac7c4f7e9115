import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { files } from './release.js'

const fast = `${quickReleaseOptions} --schedule eager`

const bundlesAt = ({ dataDirectory }: LocalPeer) =>
  readdirSync(join(dataDirectory, 'bundles')).filter(each => /^[0-9a-f]{64}$/.test(each))

test('a ticket fixes the channel of a newcomer, and a beta of a class is promoted but cannot bring a transform', async () => {
  const author = await AuthorWorkspace.with({ ...files, 'next.ts': files['fixed.ts'].replace('fixed', 'next') })
  const [first] = await author.start('--class first.ts', 1)
  await first.until('serves', ({ served }) => served !== undefined)
  await fetchJson(first, '/add', [150])
  expect(await author.fail(2, `release move.ts --channel beta ${fast}`)).toContain('add stable to --channel')
  await author.succeed(`release fixed.ts --channel beta ${fast}`)

  const ticket = (await author.run('ticket --keys keys --channel beta')).out.trim()
  const tester = new LocalPeer('tester', author.path('tester'), () => Promise.resolve(ticket))
  onTestFinished(() => tester.stop())
  await tester.start({ words: ['--http', '0'] })
  await tester.until('serves', ({ served }) => served !== undefined)
  expect([await fetchJson(first, '/read'), await fetchJson(tester, '/read')]).toEqual(['first 150', 'fixed 0'])
  expect(bundlesAt(tester)).toHaveLength(1)
  expect(await author.fail(2, 'peer policy channel stable --data tester')).toContain('fixes its channel to beta')

  await author.succeed(`promote 2 stable ${fast}`)
  expect(await fetchJson(first, '/read')).toBe('fixed 150')

  await first.until('sees the tester', ({ peers }) => peers[0]?.running === 2)
  expect(await author.succeed(`release next.ts --channel beta ${fast}`)).toMatch(
    /beta +1 +v2 → v4[^]*at 1 of 1 live peers in beta/
  )
  expect(await fetchJson(tester, '/read')).toBe('next 0')
  await author.succeed(`revert ${fast}`)
  expect([await fetchJson(first, '/read'), await fetchJson(tester, '/read')]).toEqual(['fixed 150', 'fixed 0'])
  expect(await first.status()).toMatchObject({ running: { version: 3 }, newest: 5, problems: [] })
})

test('a release that cannot reach a member which has left the beta has its own exit code', async () => {
  const worker = (name: string) => [`${name}/run`, `#!/bin/sh\n# ${name}\nexec sleep 600`] as const
  const author = await AuthorWorkspace.with(Object.fromEntries(['one', 'beta', 'fix'].map(worker)))
  const [first] = await author.start('--program one --endpoint none -- ./run {data}', 1, '--allow-programs')
  await first.until('serves', ({ served }) => served !== undefined)
  await author.succeed('peer policy channel beta')
  await author.succeed(`release beta --channel beta ${fast}`)
  await author.succeed('peer policy channel stable')
  expect(await author.fail(6, `release fix ${fast}`)).toContain('cannot install version 3')
})
