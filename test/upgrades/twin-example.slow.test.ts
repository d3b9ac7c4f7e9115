// Tests of twin upgrades (§8), in which the peer builds the new state while it serves the old version. It then upgrades or rolls back with
// a single write to its database. No acknowledged call may be lost, whichever process is killed.

import { describe, expect, test } from 'vitest'
import {
  createVersionCallers,
  isVersionInPhase,
  publish,
  start,
  twin,
  untilServesBothVersions
} from './twin-example.js'

describe('a twin', () => {
  test('is built while calls are served, and upgraded and committed in the same process, with the same answers (R10)', async () => {
    const peer = await start()
    const { o, so } = await createVersionCallers(peer)
    for (let x = 0; x < 200; x++) await o.insert(x)
    await publish(peer, twin)
    let inserted = 200
    const calling = new AbortController()
    const calls = (async () => {
      while (!calling.signal.aborted) {
        await o.insert(inserted++)
        if (inserted % 3 === 0) await o.delete(inserted - 2)
      }
    })()
    await untilServesBothVersions(peer)
    calling.abort()
    await calls
    // Version 1 deletes a red element and inserts it again, so the element must be blue (example A4).
    await so.insertColor(1, 'red')
    await o.delete(1)
    await o.insert(1)
    await so.insertColor(2, 'red')
    const answers = async () => {
      const present = await Promise.all(Array.from({ length: inserted }, (_, x) => o.contains(x)))
      const seen = await Promise.all(Array.from({ length: inserted }, (_, x) => so.contains(x)))
      return { present, seen, size: await o.size(), colours: [await so.getColor(1), await so.getColor(2)] }
    }
    const before = await answers()
    expect(before.seen).toEqual(before.present)
    expect(before.size).toBe(before.present.filter(Boolean).length)
    expect(before.colours).toEqual(['blue', 'red'])
    const { pid } = (await peer.until('has a host', ({ host }) => host.pid !== undefined)).host
    await peer.control.approve(2)
    await peer.until('has committed version 2', isVersionInPhase(2, 'committed'))
    expect(await answers()).toEqual(before)
    expect((await peer.until('has a host', ({ host }) => host.pid !== undefined)).host.pid).toBe(pid)
  })
})
