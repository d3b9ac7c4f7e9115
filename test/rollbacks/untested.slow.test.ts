import { expect, test } from 'vitest'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { send, start } from './untested.js'

test('an idle peer commits, says so, and reports the errors of later calls', { timeout: 120_000 }, async () => {
  const { author, peers } = await start(1)
  const [peer] = peers
  const released = await author.succeed(`release fails ${quickReleaseOptions}`)
  expect(released).toContain('1 of 1 live peers. No call has tested it yet')
  expect(released).toMatch(/Not tested: \S+ replayed nothing, because no recent read was sampled since the last start/)
  expect(await author.succeed('status --check')).toContain('untested v2: no call has tested it yet')

  await peer.stop()
  await peer.start({ words: ['--http', '0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
  await send(peer, 150, 500)
  await peer.until('has a verdict', ({ failsCalls }) => failsCalls?.version === 2)
  const { code, out, err } = await author.run('status --check')
  expect([code, out + err]).toEqual([
    1,
    expect.stringMatching(/Version 2 is committed here.*100 % of its calls failed/)
  ])

  const result = await author.succeed(`release fixed ${quickReleaseOptions} --json`)
  expect(JSON.parse(result.trim().split('\n').at(-1)!)).toMatchObject({ version: 3, done: true, untested: 1 })
  expect(result).toContain('{"kind":"noSample","result":"untested","peers":1,')
  expect((await peer.control.rollOut(2)).outcome).toBe('complete')
  await send(peer, 20, 204)
  await peer.until('has tested the fix', ({ untested }) => untested === undefined)
  await author.succeed('status --check')
})
