import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { colorSet, intSet } from '@instar/examples'
import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { describe, expect, it } from 'vitest'
import { modules } from '../fixtures/faulty/modules.js'
import { contains, fastRetries, insert, publish, startNetwork, waitTimeoutMs } from './faults.js'

const planted = { NODE_ENV: 'planted' }

async function untilPhase(peer: LocalPeer, phase: string, version = 2) {
  return peer.until(
    `version ${version} is ${phase}`,
    ({ versions }) => versions.some(each => each.version === version && each.phase === phase),
    waitTimeoutMs
  )
}

/** Asserts that the status, `instar why` and the log report the problem. In the status, it must be a single clear sentence. */
async function expectReported(peer: LocalPeer, sentence: RegExp): Promise<void> {
  const { problems } = await peer.status()
  expect(problems.filter(each => sentence.test(each))).toHaveLength(1)
  expect((await peer.control.why()).versions.map(each => each.summary).join('\n')).toMatch(sentence)
  expect((await peer.control.log(1000)).join('\n')).toMatch(sentence)
  for (const problem of problems) expect(problem).not.toMatch(/\n|^ +at /)
}

async function expectRefused(args: readonly string[], sentence: RegExp): Promise<void> {
  const { code, err } = await runInstar(args)
  expect(err).toMatch(sentence)
  expect(err.trim().split('\n')).toHaveLength(1)
  expect(code).toBeGreaterThan(0)
}

describe('a problem at the start', () => {
  it('is reported in one sentence, and the peer runs as before after the repair', async () => {
    const { network, peer } = await startNetwork()
    await insert(peer, 1)
    const data = peer.dataDirectory
    const ticket = await network.ticket()
    const other = await startNetwork()

    await peer.stop()

    // Two damaged tickets: one has two swapped characters, and the other lacks its last character.
    const damaged = [ticket.slice(0, 20) + ticket[21]! + ticket[20]! + ticket.slice(22), ticket.slice(0, -1)]
    for (const text of damaged) await expectRefused(['join', text, '--data', join(network.directory, 'new')], /ticket/i)
    await expectRefused(
      ['join', await other.network.ticket(), '--data', data],
      /belongs to network .* another directory/
    )

    const config = join(data, 'config.json')
    const good = await readFile(config, 'utf8')
    for (const [bad, why] of [
      ['{ "format": 1,', /config\.json is not JSON/],
      ['{ "format": 1, "lissten": [] }', /config\.json is not a peer's configuration: .*lissten/],
      ['{ "timing": { "drainMs": -1 } }', /config\.json is not a peer's configuration: timing\.drainMs/]
    ] as const) {
      await writeFile(config, bad)
      await expectRefused(['peer', 'start', '--data', data], why)
    }
    await writeFile(config, good)
    await peer.start()
    expect(await contains(peer, 1)).toBe(true)
  })
})

describe('a bundle', () => {
  it('that throws on import is not introduced, and is tried again when the operator resumes it', async () => {
    const { network, peer } = await startNetwork({ env: planted })
    await insert(peer, 1)
    await publish(network, peer, modules.throwsOnImport)
    const status = await untilPhase(peer, 'introduceFailed')
    expect(status).toMatchObject({ running: { version: 1 }, served: [1, 1], host: { restarts: 0 } })
    await expectReported(peer, /planted: this module cannot be imported/)
    expect(await contains(peer, 1)).toBe(true)

    await peer.stop()
    await peer.start()
    await untilPhase(peer, 'introduceFailed')
    await expectReported(peer, /planted: this module cannot be imported/)
    const { code } = await runInstar(['resume', '--local', '2', '--data', peer.dataDirectory])
    expect(code).toBe(0)
    await peer.until('runs version 2', ({ running }) => running.version === 2, waitTimeoutMs)
    expect((await peer.status()).problems).toEqual([])
    expect(await contains(peer, 1, 2)).toBe(true)
  })

  it('whose import never ends is abandoned, while the old version keeps answering', async () => {
    const { network, peer } = await startNetwork({ env: planted, timing: { ...fastRetries, loadMs: 5000 } })
    await publish(network, peer, modules.importNeverEnds)
    const failed = untilPhase(peer, 'introduceFailed')
    for (let element = 0; element < 50; element++) await insert(peer, element)
    const status = await failed
    expect(status).toMatchObject({ running: { version: 1 }, served: [1, 1], host: { restarts: 0 } })
    await expectReported(peer, /5000 ms|5 s|not loaded|did not load/)
    for (let element = 0; element < 50; element++) expect(await contains(peer, element)).toBe(true)
  })
})

describe('a transform', () => {
  it('that throws is not tried again until the operator resumes it, and leaves the old state unchanged', async () => {
    const { network, peer } = await startNetwork({ timing: fastRetries })
    for (const element of [1, 13]) await insert(peer, element)
    let attempts = 0
    const watching = (async () => {
      for await (const event of peer.control.events())
        if (event.type === 'phase' && event.phase === 'preparing') attempts++
      // Killing the peer ends this stream with an error, which can be ignored.
    })().catch(() => undefined)
    await publish(network, peer, modules.transformThrowsInThePause)
    const status = await untilPhase(peer, 'failed')
    expect(status).toMatchObject({ running: { version: 1 }, host: { restarts: 0 } })
    expect(status.served?.[0]).toBe(1)
    expect(attempts).toBe(1)
    await expectReported(peer, /planted: the transform stumbles over 13/)
    expect([await contains(peer, 1), await contains(peer, 13)]).toEqual([true, true])

    await peer.kill()
    await watching
    await peer.start()
    await untilPhase(peer, 'failed')
    await peer.control.call({ method: 'delete', args: [13], version: 1, timeoutMs: 20_000 })
    expect(await runInstar(['resume', '--local', '2', '--data', peer.dataDirectory])).toMatchObject({ code: 0 })
    await peer.until('runs version 2', ({ running }) => running.version === 2, waitTimeoutMs)
    expect([await contains(peer, 1, 2), await contains(peer, 13, 2)]).toEqual([true, false])
    expect((await peer.status()).problems).toEqual([])
  })

  it('that hangs is stopped at its deadline, and the old version answers the queued calls', async () => {
    const timing = { ...fastRetries, transformMs: 1500 }
    const { network, peer } = await startNetwork({ timing })
    for (const element of [1, 13]) await insert(peer, element)
    await publish(network, peer, modules.transformHangs)
    const failed = untilPhase(peer, 'failed')
    const answers: unknown[] = []
    const over = new AbortController()
    const calling = (async () => {
      while (!over.signal.aborted) answers.push(await contains(peer, 1))
    })()
    const status = await failed
    over.abort()
    await calling
    expect(new Set(answers)).toEqual(new Set([true]))
    expect(status).toMatchObject({ running: { version: 1 } })
    expect(status.served?.[0]).toBe(1)
    await expectReported(peer, /transform.*(1500 ms|1\.5 s|time)/i)

    await peer.control.call({ method: 'delete', args: [13], version: 1, timeoutMs: 20_000 })
    await peer.control.resume(2)
    await peer.until('runs version 2', ({ running }) => running.version === 2, waitTimeoutMs)
    expect(await contains(peer, 1, 2)).toBe(true)
  })
})

describe('a host', () => {
  it('that crashes on probation is withdrawn, and version 1 keeps answering', async () => {
    const { network, peer } = await startNetwork({ env: planted })
    const client = await network.client()
    const set = client.object(intSet, peer.id, { version: 1, deadlineMs: 60_000 })
    await publish(network, peer, modules.diesOnProbation, { probation: '60s' })
    const over = new AbortController()
    let elements = 0
    const writing = (async () => {
      while (!over.signal.aborted) await set.insert(elements++)
    })()
    const status = await untilPhase(peer, 'introduceFailed')
    expect(status).toMatchObject({ running: { version: 1 }, served: [1, 1] })
    await peer.until('has a host again', ({ host }) => host.pid !== undefined)
    await expectReported(peer, /exit(ed)?( with)? code 7/)
    await set.insert(elements++)
    over.abort()
    await writing
    expect(await set.size()).toBe(elements)
    const young = client.object(colorSet, peer.id, { version: 2, deadlineMs: 1000 })
    await expect(young.contains(1)).rejects.toMatchObject({
      code: expect.stringMatching(/NotYet|DeadlineExceeded/) as string
    })
  })
})
