import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createLocalNetwork, runInstar } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { intSetModule, twinModule } from '../fixtures/modules.js'

test('the plan warns of a function that blocks a peer, and five peers upgrade in the order of the plan', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-plan-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const network = await createLocalNetwork({ classes: [intSetModule(1)] })
  onTestFinished(() => network.stop())
  const peers = await network.startPeers(['peer-1', 'peer-2', 'peer-3', 'peer-4', 'peer-5'])
  for (const peer of peers) await peer.until('knows the others', ({ peerCounts }) => peerCounts.admitted === 4)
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
    `import { go, wait } from '@instar/scheduler'\nexport default ({ self }) => (self.peer === '${peers[4]!.id}' ? wait('not today') : go())`
  )
  const warning = 'Warning: The schedule never lets peer-5 upgrade (not today)'
  expect(await instar('release', ...build, ...signing, '--schedule', schedule, '--dry-run')).toContain(warning)
  await instar('upgrade', 'build', ...build, '--schedule', schedule)
  expect(await instar('proposal', 'show', join(folder, 'upgrade/proposal.json'))).toContain(warning)

  const out = await instar('release', ...build, ...signing, '--verbose')
  const planned = [...out.matchAll(/^\d +(?:at once|after \d+ s) +(\S+)/gm)].map(([, name]) => name)
  const commits = await Promise.all(
    peers.map(async ({ name, control }) => {
      const { versions } = await control.status()
      return { name, ms: Date.parse(versions.find(each => each.version === 2)!.since) }
    })
  )
  expect(commits.sort((a, b) => a.ms - b.ms).map(each => each.name)).toEqual(planned)
})
