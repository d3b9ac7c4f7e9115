// These tests kill a peer, cut its power or fill its disk during the pass, the sweep and the revert of a conversion in place (§8), while
// clients write. Afterwards the peer must serve calls before it has finished that work, and must finish it without an operator. Every
// acknowledged write must remain, and both indexes must agree with the entries.

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { createSeededRandom, sampleCases, seed } from '../draw.js'
import type { RunningLoad } from '../fixtures/ledger/callers.js'
import { needs } from '../fixtures/needs.js'
import type { NotebookCallers } from '../fixtures/notebook/callers.js'
import { killNow, listHostPids } from '../fixtures/processes.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'
import {
  conversionWorkNames,
  conversionWorks,
  createConvertingPeer,
  type ConversionWorkName,
  type ConvertingPeer
} from './conversions.js'
import { victims } from './kills.js'
import { mountLoopDisk } from './loop-disk.js'

/** A sweep begins only if 128 MiB are free. */
const diskMebibytes = 192
/** A fault follows at most this many further writes, so that it does not always hit the same step. */
const writesBeforeFaultMax = 3

let stage: ConvertingPeer
let peer: LocalPeer
let load: RunningLoad | undefined
let disk: { unmount(): Promise<void> } | undefined

beforeAll(async () => {
  stage = await createConvertingPeer()
  peer = stage.peer
})
afterEach(async () => {
  await killAll()
  await load?.stop()
  await disk?.unmount()
  load = disk = undefined
  await rm(peer.dataDirectory, { recursive: true, force: true })
})
afterAll(() => stage.network.stop())

describe('a kill:', () => {
  const kills = conversionWorkNames.flatMap(name =>
    Object.entries(victims).map(([victim, who]) => ({ name, victim, who }))
  )
  // Each sample restarts the peer in each work, because only then does the peer choose which host to start.
  const restarts = kills.filter(each => each.victim !== 'kill-hosts')
  const others = kills.filter(each => each.victim === 'kill-hosts')
  it.each([
    ...sampleCases(
      'kills in a conversion',
      restarts,
      each => each.name,
      each => each.victim
    ),
    ...sampleCases('kills of hosts in a conversion', others)
  ])('$who killed during the $name', async ({ name, victim, who }) => {
    const where = `${who} killed during the ${name}, seed ${seed}`
    const callers = await beginWork(name, where)
    const { pid } = (await peer.status()).host
    if (victim !== 'kill') killNow(await listHostPids(peer.pid!))
    if (victim === 'kill-hosts') await peer.until('loses its host', ({ host }) => host.pid !== pid)
    else {
      await peer.kill()
      await peer.start()
    }
    await expectCallsDuringWork(name, callers, where)
    await expectWorkToFinish(name, callers, where)
  })
})

describe('the power is cut:', needs('root', 'e2fsprogs', 'loop devices'), () => {
  it.each(sampleCases('power cuts in a conversion', conversionWorkNames))('during the %s', async name => {
    const where = `power cut during the ${name}, seed ${seed}`
    const image = await mountLoopDisk(join(stage.network.directory, 'image'), peer.dataDirectory, diskMebibytes)
    disk = image
    const callers = await beginWork(name, where, () => image.sync())
    // Ignore all responses from now on, because the kernel can still report writes as successful after the simulated power cut.
    callers.listens = false
    await image.prepareCut()()
    await killAll()
    await load?.stop()
    callers.listens = true
    await image.mountAgain()
    await peer.start()
    await expectCallsDuringWork(name, callers, where)
    await expectWorkToFinish(name, callers, where)
  })
})

describe('the disk is full:', needs('root'), () => {
  it.each(sampleCases('full disk in a conversion', conversionWorkNames))('during the %s', async name => {
    const where = `full disk during the ${name}, seed ${seed}`
    const small = await mountSmallDisk(peer.dataDirectory, diskMebibytes)
    disk = small
    const callers = await beginWork(name, where)
    const [{ pid }, before] = [peer, await peer.status()]
    await small.fill()
    await peer.until('cannot write its state', ({ problems }) => problems.some(each => each.includes('state is full')))
    await small.free()
    await peer.until('replaces its host', ({ host }) => host.pid !== undefined && host.pid !== before.host.pid)
    await expectCallsDuringWork(name, callers, where)
    await expectWorkToFinish(name, callers, where)
    expect(peer.pid, `${where}: the same process`).toBe(pid)
    // Restart the peer, because a write that the full disk truncated may cause harm only when the file is read again.
    await peer.stop()
    await peer.start()
    await peer.until('serves after a restart', conversionWorks[name].isDone)
    await callers.check(peer, conversionWorks[name].after, `${where}, after a restart`)
  })
})

/** Resets and starts the peer, starts the load, and returns while the work is running. */
async function beginWork(
  name: ConversionWorkName,
  where: string,
  afterReset?: () => Promise<void>
): Promise<NotebookCallers> {
  const { during, isReady, begin, isRunning } = conversionWorks[name]
  const callers = await stage.reset(name)
  await afterReset?.()
  await peer.start()
  await peer.until(`is ready for the ${name}`, isReady)
  load = callers.start(peer, [1, during])
  await begin(peer, stage.network)
  await peer.until(`runs the ${name}`, isRunning)
  for (let left = createSeededRandom(where)() * writesBeforeFaultMax; left > 0; left--)
    expect(await callers.write(peer, during), `${where}: a write before the fault`).toBe(true)
  return callers
}

/** Asserts that the peer takes the work up again by itself, and acknowledges a write before it has finished. */
async function expectCallsDuringWork(name: ConversionWorkName, callers: NotebookCallers, where: string): Promise<void> {
  const { during, isRunning } = conversionWorks[name]
  await peer.until(`${where}: continues in the background`, isRunning)
  expect(await callers.write(peer, during), `${where}: a write after the fault`).toBe(true)
  const status = await peer.status()
  expect([status.running.version, isRunning(status)], `${where}: the work after that write`).toEqual([during, true])
}

/** Checks the notes in the middle of the work, and again after its end. The first check releases the brake. */
async function expectWorkToFinish(name: ConversionWorkName, callers: NotebookCallers, where: string): Promise<void> {
  const { during, after, isDone } = conversionWorks[name]
  await load?.stop()
  // A revert can end during the check, and only version 1 is served after it.
  await callers.check(peer, name === 'revert' ? 1 : during, `${where}, before the end`)
  load = callers.start(peer, [1, after])
  await peer.until(`${where}: finishes`, status => isDone(status) && status.problems.length === 0)
  await load.stop()
  await callers.check(peer, after, where)
}

async function killAll(): Promise<void> {
  if (peer.pid !== undefined) killNow(await listHostPids(peer.pid))
  await peer.kill()
}
