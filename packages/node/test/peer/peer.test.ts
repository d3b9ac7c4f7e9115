import { access, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { dataPaths } from '@instar/disk'
import { encodeTicket } from '@instar/formats'
import { SyncService } from '@instar/network'
import { openDataDirectory } from '@instar/network/store'
import { pino } from 'pino'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { type PeerOptions, resolvePeerConfig } from '../../src/operator/settings/options.js'
import { configureStoppedOrNewPeer } from '../../src/operator/settings/stopped-peer.js'
import { createPeer, type Peer } from '../../src/peer/peer.js'

let dataDirectory: string
beforeEach(async () => {
  dataDirectory = await mkdtemp(join(tmpdir(), 'instar-peer-'))
})
afterEach(() => rm(dataDirectory, { recursive: true }))

/** Starts a peer that knows no other peers. `hear` gets its log messages. */
function newPeer(hear: (message: string) => void, options: object = {}): Promise<Peer> {
  const log = pino({}, { write: line => hear((JSON.parse(line) as { msg: string }).msg) })
  const ticket = encodeTicket({ network: 'ab'.repeat(32), addresses: [] })
  return createPeer({ dataDirectory, ticket, listen: ['/ip4/127.0.0.1/tcp/0'], log, ...options })
}

async function expectGone(peer: Peer): Promise<void> {
  await peer.stopped
  expect(peer.addresses()).toEqual([])
  await expect(access(join(dataDirectory, 'control.sock'))).rejects.toMatchObject({ code: 'ENOENT' })
  await (await openDataDirectory(dataDirectory)).close()
}

test.each(['at once', 'when it listens'])('a peer can be stopped while it starts (%s)', async when => {
  const messages: string[] = []
  const listening = Promise.withResolvers<undefined>()
  const peer = await newPeer(message => {
    messages.push(message)
    if (message === 'listening') listening.resolve(undefined)
  })
  const started = expect(peer.start()).rejects.toMatchObject({ code: 'Stopped' })
  if (when === 'when it listens') await listening.promise
  await peer.stop()
  await started
  expect(messages).not.toContain('the peer has started')
  expect(messages.at(-1)).toBe('the peer has stopped')
  await expectGone(peer)
})

test('a stopped peer closes its connections, deletes its socket, and unlocks its data directory', async () => {
  const peer = await newPeer(() => {})
  await peer.start()
  expect(peer.addresses()).toHaveLength(1)
  await Promise.all([peer.stop(), peer.stop()])
  await expectGone(peer)
})

test.each([
  [{ libp2p: {} }, /^createPeer has no option libp2p: remove it, or use one of dataDirectory, drivers, /],
  [{ dataDirectory: undefined }, /^createPeer needs the option dataDirectory/],
  [{ drivers: [() => undefined] }, /^The option drivers must be a list of drivers/],
  [
    { allowPrograms: true },
    /^This peer has the setting allowPrograms, but the driver for programs is missing: install /
  ]
])('createPeer refuses %o, and writes nothing', async (options, message) => {
  await expect(newPeer(() => {}, options)).rejects.toThrow(message)
  expect(await readdir(dataDirectory)).toEqual([])
})

test('without the driver, the data of a program is neither run nor configured', async () => {
  await mkdir(join(dataDirectory, 'state', 'occupant'), { recursive: true })
  const message = `${dataDirectory} holds a program, but the driver for programs is missing`
  await expect(newPeer(() => {})).rejects.toThrow(message)
  await expect(configureStoppedOrNewPeer(dataDirectory, { set: { A: '1' }, dryRun: true })).rejects.toThrow(message)
})

test('a driver is loaded only by a peer that needs it', async () => {
  const load = vi.fn<() => Promise<never>>(() => Promise.reject(new Error('loaded')))
  const drivers: PeerOptions['drivers'] = [{ kind: 'program', load }]
  const peer = await newPeer(() => {}, { drivers })
  await peer.start()
  await peer.stop()
  expect(load).not.toHaveBeenCalled()
  await expect(newPeer(() => {}, { drivers, allowPrograms: true })).rejects.toThrow('loaded')
})

test('a new peer is not public, and allows neither programs nor updates', async () => {
  const ticket = encodeTicket({ network: 'ab'.repeat(32), addresses: [] })
  const config = await resolvePeerConfig({ dataDirectory, ticket, runsAs: 'installed' }, undefined)
  expect(config).toMatchObject({ public: false, allowPrograms: false, selfUpdate: false })
})

test.each([
  [[], false],
  [['shareOutput=true'], true]
])('with the settings %j, support members get the output: %s', async (settings, isShared) => {
  const provided = vi.spyOn(SyncService.prototype, 'setDetailsProvider')
  onTestFinished(() => provided.mockRestore())
  const peer = await newPeer(() => {}, { settings, className: 'none' })
  const details = provided.mock.lastCall![0]()
  await peer.stop()
  expect(details.shared !== undefined).toBe(isShared)
})

test('no peer starts with the files of an interrupted restore', async () => {
  await writeFile(dataPaths(dataDirectory).restoring, '')
  await expect(newPeer(() => {})).rejects.toThrow('restore')
})
