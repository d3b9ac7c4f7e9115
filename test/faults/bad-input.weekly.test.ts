import { describe, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import {
  call,
  type CallTarget,
  count,
  expectCallFails,
  expectFaultsCauseNoRestart,
  network,
  other,
  peer,
  useFaultyClass,
  v1
} from './bad-input.js'

useFaultyClass()

const future: CallTarget = { version: 2, className: 'Worse', role: 'future' }
const v2: CallTarget = { version: 2, className: 'Worse', role: 'object' }
const past: CallTarget = { version: 1, className: 'Bad', role: 'past' }

describe('faulty code', () => {
  test('in a future simulation object causes an error only for its caller, and does not affect the running version', async () => {
    for (let i = 0; i < 2; i++) await call(v1, 'add', 'command')
    // With health checks, these errors would make the version fail.
    const modules = [fixtureModule('faulty/bad-upgrade')]
    await network.upgrade(peer, { modules, schedule: 'manual', stable: '0s', health: 'off' })
    const introduced = () => peer.until('serves version 2', ({ served }) => served?.[1] === 2)
    await introduced()
    await expectFaultsCauseNoRestart(future)
    await (
      await expectCallFails(future, 'loop', 'query', 'OutOfContract')
    )('HostStalled')
    await introduced()
    await expectCallFails(future, 'fillBuffers', 'command', 'OutOfContract')
    await peer.until('leaves version 2 out', ({ problems }) =>
      problems.join().includes('not served here until the upgrade')
    )
    expect(await count(v1)).toBe(2)
  })

  test('in a past simulation object and in the new object is reported in the same way', async () => {
    for (const each of [peer, other]) await each.control.approve(2)
    await peer.until(
      'has committed version 2',
      ({ running, versions }) =>
        running.version === 2 && versions.some(({ version, phase }) => version === 2 && phase === 'committed')
    )
    await expectFaultsCauseNoRestart(past)
    await expectFaultsCauseNoRestart(v2)
    await (
      await expectCallFails(past, 'loop', 'query', 'OutOfContract')
    )('HostStalled')
    await (
      await expectCallFails(v2, 'fillBuffers', 'command', 'OutOfContract')
    )('HostStalled|OutOfMemory')
    expect(await count(past)).toBe(2)
  })
})
