import { rm } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { startTotals, untilVersionPhase } from './release.js'

test('a failed release names the peer and its error, and the next release supersedes it', async () => {
  const { author, read } = await startTotals(2)
  expect(await author.fail(1, `release move-throws.ts --back copy ${quickReleaseOptions}`)).toMatch(
    /Version 2 failed at peer peer-\d: (.*no luck|it could not convert the state.*instar why at that peer).*instar release.*instar revert/
  )
  expect(await author.fail(2, `release fixed.ts --supersedes none ${quickReleaseOptions}`)).toContain(
    'would wait behind it'
  )

  expect(await author.succeed(`release move.ts --back copy ${quickReleaseOptions}`)).toContain('replaces version 2')
  expect(await read()).toEqual(['moved 150', 'moved 150'])
  const lines = (await author.succeed(`release moved-patch.ts ${quickReleaseOptions}`)).split('\n')
  // A slow machine can add lines on waiting peers, which are indented.
  expect(lines.filter(line => /^\S/.test(line)).join('\n')).toMatch(
    /is published\.\nA copy .* in \S*upgrade\/, .*\nFollowing .*\nWave 1 of 2 .*peer-\d\.\nWave 2 of 2 .*peer-\d\.\nVersion 4 is committed .*(\n(Tested|Not tested): .*)+$/
  )
  expect(await read()).toEqual(['patched 150', 'patched 150'])

  // The previous code is the module of an upgrade. Its transform and its `verify` must not run again.
  await rm(author.path('total.ts'))
  await author.succeed(`revert ${quickReleaseOptions}`)
  expect(await read()).toEqual(['moved 150', 'moved 150'])
  expect(await author.succeed('status --check')).toMatch(/\nv4 .* stopped .* reverted by version 5/)
  expect(await author.succeed('status 4')).toContain(
    '2 stopped\nVersion 4 is reverted by version 5, and no peer runs it.'
  )
  expect(await author.succeed('status 2')).toMatch(/peer-\d .* failed .*(no luck|it could not convert the state)/)
  expect(await author.fail(2, `revert ${quickReleaseOptions}`)).toContain('already a revert')
})

test('a release that lacks signatures leaves a proposal, and says who must sign', async () => {
  const { author, peers } = await startTotals(1)
  await author.succeed('keys create --role halt --keys other --no-passphrase')
  await author.fail(4, 'release fixed.ts', 'n')
  expect(await author.fail(5, `release fixed.ts --keys other ${quickReleaseOptions}`)).toMatch(
    /1 more signature.* keys [0-9a-f]{8}/
  )
  expect(await peers[0].status()).toMatchObject({ newest: 1 })
  await author.succeed('proposal sign upgrade/proposal.json --keys keys --yes')
  await author.succeed('proposal publish upgrade/proposal.json --keys keys')
  await untilVersionPhase(peers[0], 2, 'committed')
})
