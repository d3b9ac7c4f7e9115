import { rm } from 'node:fs/promises'
import type { LocalPeer } from '@instar/local-network'
import { expect, test } from 'vitest'
import { http, quickly } from '../fixtures/releases.js'
import { startTotals } from './release.js'

const timeout = 240_000

const reach = (peer: LocalPeer, version: number, phase: string) =>
  peer.until(phase, ({ versions }) => versions.some(each => each.version === version && each.phase === phase))

test('a failed release names the peer and its error, and the next release supersedes it', { timeout }, async () => {
  const { author, read } = await startTotals(2)
  expect(await author.fail(1, `release move-throws.ts --back copy ${quickly}`)).toMatch(
    /Version 2 failed at peer peer-\d: (.*no luck|it could not convert the state.*instar why at that peer).*instar release.*instar revert/
  )
  expect(await author.fail(2, `release fixed.ts --supersedes none ${quickly}`)).toContain('would wait behind it')

  expect(await author.succeed(`release move.ts --back copy ${quickly}`)).toContain('REPAIRS version 2')
  expect(await read()).toEqual(['moved 150', 'moved 150'])
  const lines = (await author.succeed(`release moved-patch.ts ${quickly}`)).split('\n')
  // A slow machine can add lines on waiting peers, which are indented.
  expect(lines.filter(line => /^\S/.test(line)).join('\n')).toMatch(
    /is published\.\nFollowing .*\nWave 1 of 2 .*peer-\d\.\nWave 2 of 2 .*peer-\d\.\nVersion 4 is committed .*$/
  )
  expect(await read()).toEqual(['patched 150', 'patched 150'])

  // The previous code is the module of an upgrade. Its transform and its `verify` must not run again.
  await rm(author.path('total.ts'))
  await author.succeed(`revert ${quickly}`)
  expect(await read()).toEqual(['moved 150', 'moved 150'])
  expect(await author.succeed('status --check')).toMatch(/\nv4 .* stopped .* reverted by version 5/)
  expect(await author.succeed('status 4')).toContain(
    '2 stopped\nVersion 4 is reverted by version 5, and no peer runs it.'
  )
  expect(await author.succeed('status 2')).toMatch(/peer-\d .* failed .*(no luck|it could not convert the state)/)
  expect(await author.fail(2, `revert ${quickly}`)).toContain('already a revert')
})

test('no command runs old code on a newer layout with the same contract', { timeout }, async () => {
  const { author, read } = await startTotals(1)
  await author.succeed(`release move.ts --back copy ${quickly}`)
  for (const command of ['upgrade build', 'release --yes']) {
    expect(await author.fail(2, `${command} first.ts`)).toContain('is the code of version 1')
    expect(await author.fail(2, `${command} fixed.ts --supersedes 2`)).toMatch(
      /read the data of version 2\?.*--from 2=/
    )
  }
  expect(await author.fail(1, `revert ${quickly}`)).toMatch(/Version 2 stays.*Write an upgrade.*--from 2=/)
  expect(await read()).toEqual(['moved 150'])

  await author.succeed(`release first.ts --from 2=move-back.ts --back copy ${quickly}`)
  expect(await read()).toEqual(['first 150'])
})

test(
  'a revert keeps later writes by the reverse transform, even if the old version is retired',
  { timeout },
  async () => {
    const { author, peers, read } = await startTotals(2)
    await author.succeed(`release reversible.ts --retire-after 0s ${quickly}`)
    await peers[0].until('has retired version 1', ({ served }) => served?.[0] === 2)
    await http(peers[0], '/add', [7])
    await author.succeed('peer gc')
    await author.succeed(`revert ${quickly}`)
    expect(await read()).toEqual(['first 157', 'first 150'])
  }
)

test('a rollback by hand asks before it loses writes, and blocks the versions behind it', { timeout }, async () => {
  const { author, peers, read } = await startTotals(1)
  await author.succeed(`release move.ts --back copy ${quickly} --stable 1h --no-wait`)
  await reach(peers[0], 2, 'trial')
  await author.succeed(`release moved-patch.ts ${quickly} --no-wait`)
  await author.succeed('upgrade build moved-patch.ts')

  expect(await author.fail(2, 'halt --local 2')).toMatch(/does not keep all writes.*--yes/)
  await author.fail(4, 'halt --local 2', 'n')
  expect(await read()).toEqual(['moved 150'])
  await author.succeed('halt --local 2', 'y')
  await reach(peers[0], 2, 'rolledBack')

  expect(await author.succeed('why')).toContain('It is blocked by version 2, which has failed here')
  expect(await author.fail(2, 'proposal sign upgrade/proposal.json --keys keys --yes')).toContain(
    'would wait behind it'
  )
  const repair = `release fixed.ts ${quickly} --stable 1h --no-wait`
  expect(await author.fail(2, repair)).toContain('Version 2 converts the data, but this release would leave that out')
  expect(await author.succeed(`${repair} --reads 1`)).toContain('REPAIRS versions 2, 3')
  await reach(peers[0], 4, 'trial')
  expect(await author.succeed('revert --yes')).toContain('the halt is enough')
  expect(await read()).toEqual(['first 150'])
})

test('a release that lacks signatures leaves a proposal, and says who must sign', { timeout }, async () => {
  const { author, peers } = await startTotals(1)
  await author.succeed('keys create --role halt --keys other --no-passphrase')
  await author.fail(4, 'release fixed.ts', 'n')
  expect(await author.fail(5, `release fixed.ts --keys other ${quickly}`)).toMatch(
    /1 more signature.* keys [0-9a-f]{8}/
  )
  expect(await peers[0].status()).toMatchObject({ newest: 1 })
  await author.succeed('proposal sign upgrade/proposal.json --keys keys --yes')
  await author.succeed('proposal publish upgrade/proposal.json --keys keys')
  await reach(peers[0], 2, 'committed')
})

test('an approval names the lack of disk space that the peer finds only then', { timeout }, async () => {
  const { author, peers } = await startTotals(1)
  await author.succeed(`release move.ts --back copy --needs disk=900000GiB ${quickly} --schedule manual --no-wait`)
  await peers[0].until('asks', ({ versions }) => versions.at(-1)?.reason?.includes('approv') === true)
  // On a slow machine, the check can outlast the first command's wait.
  await author.succeed('peer approve 2 --now')
  await peers[0].until('is blocked', ({ problems }) => problems.length > 0)
  expect(await author.succeed('peer approve 2')).toMatch(/but the upgrade cannot begin yet\. .* its disk has/)
  expect(await author.fail(2, 'peer approve 2 --now')).toContain('its disk has')
})
