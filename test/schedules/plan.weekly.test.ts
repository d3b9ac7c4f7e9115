import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createLocalNetwork, runInstar } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { intSetModule, twinModule } from '../fixtures/modules.js'

test('the plan warns of a function that blocks a peer', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-plan-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const network = await createLocalNetwork({ classes: [intSetModule(1)] })
  onTestFinished(() => network.stop())
  const peers = await network.startPeers(['peer-1', 'peer-2'])
  for (const peer of peers) await peer.until('knows the other', ({ peerCounts }) => peerCounts.admitted === 1)
  const instar = async (...words: string[]): Promise<string> => {
    const { code, out, err } = await runInstar([...words, '--data', peers[0]!.dataDirectory])
    expect(code, err).toBe(0)
    return out
  }
  const build = [twinModule, '--out', join(folder, 'upgrade'), '--stable', '1s', '--probation', '0s']
  const signing = ['--keys', network.keysDirectory, '--yes']

  const schedule = join(folder, 'not-all.ts')
  await writeFile(
    schedule,
    `import { go, wait } from '@instar/scheduler'\nexport default ({ self }) => (self.peer === '${peers[1]!.id}' ? wait('not today') : go())`
  )
  const warning = 'Warning: The schedule never lets peer-2 upgrade (not today)'
  expect(await instar('release', ...build, ...signing, '--schedule', schedule, '--dry-run')).toContain(warning)
  await instar('upgrade', 'build', ...build, '--schedule', schedule)
  expect(await instar('proposal', 'show', join(folder, 'upgrade/proposal.json'))).toContain(warning)
})
