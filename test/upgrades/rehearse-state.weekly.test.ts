import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { describe, expect, it } from 'vitest'
import { modules } from '../fixtures/faulty/modules.js'
import { checkProcessState, listHostPids } from '../fixtures/processes.js'
import {
  contains,
  insert,
  listScratchFolder,
  publish,
  startPeers,
  untilPhase,
  waitTimeoutMs
} from './rehearse-state.js'

describe('a rehearsal on a copy of the state', () => {
  it('announces how long calls will wait, runs once, and runs again when an operator requests it', async () => {
    const [peer, neighbour] = await startPeers('peer', 'neighbour')
    for (let element = 0; element < 50; element++) await insert(peer!, element)
    await publish(peer!, modules.colorSet, 'manual')
    const rehearsed = (status: Awaited<ReturnType<LocalPeer['status']>>) =>
      status.versions.find(each => each.version === 2)?.rehearsed
    const status = await peer!.until('is rehearsed', each => rehearsed(each) !== undefined, waitTimeoutMs)
    expect(rehearsed(status)).toMatchObject({ onVersion: 1, files: 0 })
    expect(rehearsed(status)?.entries).toBeGreaterThanOrEqual(50)
    expect(rehearsed(status)?.pauseMs).toBeGreaterThan(0)
    const announced = /approve.*calls will wait about \d+ (ms|s), based on a rehearsal with \d+ entries/
    await neighbour!.until('knows how long', ({ peers }) =>
      peers.some(each => each.versions.some(({ reason = '' }) => announced.test(reason)))
    )
    const { at } = rehearsed(status)!
    await peer!.kill()
    await peer!.start()
    const again = await untilPhase(peer!, 'waiting')
    expect(rehearsed(again)?.at).toBe(at)

    const ran = await runInstar(['peer', 'rehearse', '2', '--json', '--data', peer!.dataDirectory])
    expect(ran).toMatchObject({ code: 0 })
    expect(JSON.parse(ran.out)).toMatchObject({ version: 2, stateVersion: 1 })
    expect(rehearsed(await peer!.status())?.at).not.toBe(at)
    expect(await listScratchFolder(peer!)).toEqual([])
    await peer!.control.approve(2)
    await peer!.until('runs version 2', each => each.running.version === 2, waitTimeoutMs)
    expect(await contains(peer!, 49, 2)).toBe(true)
  })

  it('leaves nothing behind if the peer is killed during it', async () => {
    const [peer] = await startPeers('peer')
    for (let element = 0; element < 20; element++) await insert(peer!, element)
    await publish(peer!, modules.colorSet, 'manual')
    const rehearsing = (stage: RegExp) => (status: Awaited<ReturnType<LocalPeer['status']>>) =>
      status.versions.some(each => each.version === 2 && stage.test(each.progress?.stage ?? ''))
    await peer!.until('rehearses', rehearsing(/^rehearsing/), waitTimeoutMs)
    const hosts = await listHostPids(peer!.pid!)
    expect(await listScratchFolder(peer!)).toHaveLength(1)
    await peer!.kill()
    await peer!.start()
    const status = await untilPhase(peer!, 'waiting')
    expect(status.running.version).toBe(1)
    await peer!.until(
      'is rehearsed',
      each => each.versions.some(({ rehearsed }) => rehearsed !== undefined),
      waitTimeoutMs
    )
    expect(await listScratchFolder(peer!)).toEqual([])
    // Check that the rehearsal's processes ended together with the peer.
    for (const pid of hosts) expect(await checkProcessState(pid)).toBe('ended')
  })
})

it('holds a patch whose readEntry crashes, until the operator approves it', async () => {
  const [peer] = await startPeers('peer')
  await insert(peer!, 14)
  await publish(peer!, modules.patchRefusesEntry)
  const { running, host, replay } = await peer!.until('has replayed', status => status.replay !== undefined)
  expect([running.version, host.restarts]).toEqual([1, 0])
  expect(replay?.differences).toMatchObject([{ route: 'readEntry', isCaught: true }])
  await peer!.control.approve(2)
  await untilPhase(peer!, 'committed')
})
