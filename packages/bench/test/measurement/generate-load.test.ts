import { expect, test } from 'vitest'
import { generateLoad } from '../../src/measurement/generate-load.js'

/** Creates a server with a fake clock. Each answer advances the clock by one millisecond. */
function createServer() {
  let time = 0
  let underWay = 0
  let mostUnderWay = 0
  return {
    now: () => time,
    most: () => mostUnderWay,
    async echo(bytes: Uint8Array): Promise<Uint8Array> {
      mostUnderWay = Math.max(mostUnderWay, ++underWay)
      await Promise.resolve()
      time++
      underWay--
      return bytes
    }
  }
}

test('keeps `inFlight` calls open until the time is over', async () => {
  const server = createServer()
  const sample = await generateLoad({ ...server, load: { bytes: 10, inFlight: 4 }, durationMs: 100 })
  expect(server.most()).toBe(4)
  expect(sample).toEqual({ throughput: 1000, p50: 4, p99: 4, calls: 100 })
})

test('makes at least one call, even if the duration is 0', async () => {
  const server = createServer()
  expect(await generateLoad({ ...server, load: { bytes: 0, inFlight: 1 }, durationMs: 0 })).toMatchObject({ p50: 1 })
})

test('throws if the answer and the request differ in length', async () => {
  const echo = (): Promise<Uint8Array> => Promise.resolve(new Uint8Array(3))
  const init = { echo, load: { bytes: 100, inFlight: 1 }, durationMs: 1, now: () => 0 }
  await expect(generateLoad(init)).rejects.toThrow('sent 100 bytes, but the answer has 3')
})
