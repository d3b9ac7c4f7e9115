// test/storm/reports.long.test.ts has the stories in which the upgrade does not need the lost code.

import { expect, it } from 'vitest'
import type { ClassUpgrade } from '@instar/formats'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation } from './simulation.js'

it('keeps a release waiting whose command names the lost files, until a release without that command supersedes it', () => {
  const program = (version: number) => ({ files: { any: `${version}`.repeat(64) }, run: ['./serve'], config: [] })
  const first = classUpgrade(1, { state: 'directory', program: program(1) })
  const next = (version: number, more = {}): ClassUpgrade => ({
    ...first,
    oldClass: first.newClass,
    compatible: true,
    back: 'copy',
    program: { ...program(version), ...more }
  })
  const [one, two, three] = createVersionLog(3, version =>
    version === 3
      ? { supersedes: [2], classes: [{ ...next(3), from: 1 }] }
      : { classes: [version === 1 ? first : next(2, { onUpgrade: ['./convert', '{previous}'] })] }
  )
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    config: () => ({ programs: { platform: 'linux-x64' } }),
    faults: { lostBundle: (_, bundle) => isLost && bundle === program(1).files.any }
  })
  const peer = simulation.peers[0]!
  const pass = (): void => {
    let isOver = false
    simulation.later(peer, 600_000, () => (isOver = true))
    simulation.run(() => isOver)
  }
  let isLost = false
  peer.boot()
  simulation.publish(one!.descriptor)
  pass()
  peer.kill()
  isLost = peer.disk.bundles.delete(program(1).files.any)
  peer.boot()

  simulation.publish(two!.descriptor)
  pass()
  expect(peer.reasonOf(2)).toContain('supersede version 2 with a release that does not')
  simulation.publish(three!.descriptor)
  pass()
  expect(phaseOf(peer, 3)).toBe('committed')
})
