import { writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { pauseBetweenCalls } from '../fixtures/pace.js'
import { intSetModule, twinModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { files, startTotals, untilVersionPhase } from './release.js'

test('a revert keeps later writes by the twin, and callers of the old version are still served', async () => {
  const author = await AuthorWorkspace.with({})
  const [peer] = await author.start(`--class ${intSetModule(1)}`, 1)
  await author.succeed(`release ${twinModule} ${quickReleaseOptions}`)
  await author.succeed('call insertColor 7 blue --at-version 2')
  await author.succeed(`revert ${quickReleaseOptions}`)
  expect(await peer.status()).toMatchObject({ class: 'IntSet', running: { version: 3 } })
  for (const version of [1, 3]) expect(await fetchJson(peer, '/contains', [7], version)).toBe(true)
})

test('a repair installs over a committed version that its callers keep crashing', async () => {
  const { author, peers, read } = await startTotals(2)
  await author.succeed(`release crashes.ts ${quickReleaseOptions}`)
  const stop = new AbortController()
  const callers = peers.map(async peer => {
    while (!stop.signal.aborted) await fetchJson(peer, '/read').then(pauseBetweenCalls, () => stop.abort())
  })
  for (const peer of peers) await peer.until('keeps crashing', ({ host }) => host.crashLoop !== undefined)
  await author.fail(1, 'status --check')

  expect(await author.succeed(`release fixed.ts ${quickReleaseOptions}`)).toContain('replaces version 2')
  stop.abort()
  await Promise.all(callers)
  expect(await read()).toEqual(['fixed 150', 'fixed 150'])
  await author.succeed('status --check')
})

test('a revert installs over a committed version whose module ends every process that loads it', async () => {
  const { author, peers, read } = await startTotals(2)
  const marks = peers.map(peer => `${peer.dataDirectory}/state/armed`)
  const bomb = `
import { existsSync } from 'node:fs'
const check = () => { try { if (${JSON.stringify(marks)}.some(existsSync)) process.exit(1) } catch {} }
check()
setInterval(check, 100).unref()`
  await writeFile(author.path('bomb.ts'), files['fixed.ts'] + bomb)
  await author.succeed(`release bomb.ts ${quickReleaseOptions}`)
  for (const mark of marks) await writeFile(mark, '')
  for (const peer of peers) await peer.until('is down', ({ host }) => host.pid === undefined)

  await author.succeed(`revert ${quickReleaseOptions}`)
  expect(await read()).toEqual(['first 150', 'first 150'])
})

test('a revert keeps later writes by the reverse transform, even if the old version is retired', async () => {
  const { author, peers, read } = await startTotals(2)
  await author.succeed(`release reversible.ts --retire-after 0s ${quickReleaseOptions}`)
  await peers[0].until('has retired version 1', ({ served }) => served?.[0] === 2)
  await fetchJson(peers[0], '/add', [7])
  await author.succeed('peer gc')
  await author.succeed(`revert ${quickReleaseOptions}`)
  expect(await read()).toEqual(['first 157', 'first 150'])
})

test('a rollback by hand asks before it loses writes, and blocks the versions behind it', async () => {
  const { author, peers, read } = await startTotals(1)
  await author.succeed(`release move.ts --back copy ${quickReleaseOptions} --stable 1h --no-wait`)
  await untilVersionPhase(peers[0], 2, 'trial')
  await author.succeed(`release moved-patch.ts ${quickReleaseOptions} --no-wait`)
  await author.succeed('upgrade build moved-patch.ts')

  expect(await author.fail(2, 'halt --local 2')).toMatch(/A rollback .*loses.*--yes/)
  await author.fail(4, 'halt --local 2', 'n')
  expect(await read()).toEqual(['moved 150'])
  await author.succeed('halt --local 2', 'y')
  await untilVersionPhase(peers[0], 2, 'rolledBack')

  expect(await author.succeed('why')).toContain('is blocked by version 2, which has failed here')
  expect(await author.fail(2, 'proposal sign upgrade/proposal.json --keys keys --yes')).toContain(
    'would wait behind it'
  )
  const repair = `release fixed.ts ${quickReleaseOptions} --stable 1h --no-wait`
  expect(await author.fail(2, repair)).toContain('Version 2 converts the data, but this release would leave that out')
  expect(await author.succeed(`${repair} --reads 1`)).toContain('replaces versions 2 and 3')
  await untilVersionPhase(peers[0], 4, 'trial')
  expect(await author.succeed('revert --yes')).toContain('the halt is enough')
  expect(await read()).toEqual(['first 150'])
})
