import { connect } from '@instar/client'
import { encodeTicket, parseTicket } from '@instar/formats'
import { intSet } from '@instar/examples'
import { describe, expect, it, onTestFinished } from 'vitest'
import { modules } from '../fixtures/faulty/modules.js'
import { needs } from '../fixtures/needs.js'
import { killNow } from '../fixtures/processes.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'
import { contains, fastRetries, insert, publish, startNetwork, waitTimeoutMs } from './faults.js'

describe('a problem at the start', () => {
  it('a client does not connect if the addresses of its ticket lead to another network, and the peer there reports no problem', async () => {
    const { network, peer } = await startNetwork()
    const { addresses } = parseTicket(await network.ticket())
    const elsewhere = encodeTicket({ network: 'ab'.repeat(32), addresses })
    await expect(connect({ ticket: elsewhere })).rejects.toMatchObject({
      code: expect.stringMatching(/^(WrongNetwork|Unreachable)$/) as string,
      message: expect.stringMatching(/^[^\n]+$/) as string
    })
    expect((await peer.status()).problems).toEqual([])
  })
})

describe('a host', () => {
  it('that is killed while it serves is started again: commands of sessions run once, and other callers learn that the outcome is unknown', async () => {
    const { network, peer } = await startNetwork()
    const client = await network.client()
    const set = client.object(intSet, peer.id, { version: 1, deadlineMs: 60_000 })
    const over = new AbortController()
    let elements = 0
    const honest: unknown[] = []
    const writing = Array.from({ length: 8 }, async () => {
      while (!over.signal.aborted) await set.insert(elements++)
    })
    const asking = (async () => {
      const once = { className: 'IntSet', version: 1, method: 'insert', args: [0], retry: false, deadlineMs: 20_000 }
      while (!over.signal.aborted) {
        try {
          await client.call(peer.id, once)
        } catch (thrown) {
          honest.push(thrown)
          await peer.status()
        }
      }
    })()
    for (let kills = 1; kills <= 3; kills++) {
      const { host } = await peer.until(
        'has a host',
        ({ host: { pid, restarts } }) => pid !== undefined && restarts === kills - 1
      )
      killNow([host.pid!])
      await peer.until(
        'started it again',
        ({ host: { pid, restarts } }) => pid !== undefined && restarts === kills,
        waitTimeoutMs
      )
      await set.contains(0)
    }
    over.abort()
    await Promise.all([...writing, asking])
    expect(await set.size()).toBe(elements)
    for (const error of honest)
      expect(error).toMatchObject({
        name: 'CallError',
        code: expect.stringMatching(
          /^(Unreachable|Upgrading|Busy|Unavailable|OutcomeUnknown|Crashed|NotYet)$/
        ) as string
      })
    expect((await peer.control.log(2000)).join('\n')).toMatch(/the host process ended unexpectedly/)
  })
})

describe('a full disk', needs('root'), () => {
  it('loses no acknowledged command and stops no query; the peer reports it, and continues when there is space again', async () => {
    const { network, peer: author } = await startNetwork()
    const peer = network.addPeer('small')
    const disk = await mountSmallDisk(peer.dataDirectory, 32)
    onTestFinished(() => disk.unmount())
    await peer.start({ timing: fastRetries })
    await peer.until('serves', status => status.served !== undefined)
    const acknowledged: number[] = []
    for (let element = 0; element < 20; element++) {
      await insert(peer, element)
      acknowledged.push(element)
    }

    await disk.fill()
    // Keep writing until the peer refuses a command, because the database still has some free space inside its own files.
    let refused: unknown
    for (let element = 1000; refused === undefined && element < 10_000; element++) {
      const call = { method: 'insert', args: [element], version: 1, timeoutMs: 2000 }
      await peer.control.call(call).then(
        () => acknowledged.push(element),
        // On a slow machine, a command can miss its deadline while the disk still has space.
        (thrown: unknown) => (refused = (thrown as { code?: string }).code === 'DeadlineExceeded' ? undefined : thrown)
      )
    }
    // Do not check whether this command ran, because its first attempt may have used the last free bytes on the disk.
    expect(refused).toMatchObject({ code: 'Upgrading', message: expect.stringMatching(/cannot be written/) as string })
    const { problems } = await peer.until('reports the full disk', status => status.problems.length > 0)
    expect(problems).toEqual([
      expect.stringMatching(/^The disk that holds .* is full\. Free some space; the peer then continues by itself\.$/)
    ])
    expect((await author.control.log(1000)).join('\n')).not.toMatch(/disk/)

    // The peer cannot store a new version on a full disk. It must continue to serve the old one.
    await publish(network, author, modules.colorSet)
    await author.until('serves both versions', ({ served }) => served?.[1] === 2, waitTimeoutMs)
    expect(await peer.status()).toMatchObject({ newest: 1, running: { version: 1 }, served: [1, 1] })
    for (const element of acknowledged) expect(await contains(peer, element)).toBe(true)
    await disk.free()
    await peer.until('runs version 2', ({ running }) => running.version === 2, waitTimeoutMs)
    for (const element of acknowledged) expect(await contains(peer, element, 2)).toBe(true)
    expect((await peer.status()).problems).toEqual([])
    expect((await peer.control.log(1000)).join('\n')).toMatch(/"msg":"The disk that holds .* is full/)
    await peer.stop()
  })
})
