import { writeFile } from 'node:fs/promises'
import { connect } from '@instar/client'
import { parseTicket } from '@instar/formats'
import { Overlay } from '@instar/network'
import { createPeer, type PeerOptions } from '@instar/node'
import { expect, onTestFinished, test, vi } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { relay } from '../fixtures/relay.js'
import { AuthorWorkspace } from '../fixtures/releases.js'

test('in a private network, a class and a token reach a member without its address, and a stranger does not', async () => {
  // As in a large network, neither a sync nor a hello brings the address.
  const knownPeers = vi.spyOn(Overlay.prototype, 'knownPeers').mockReturnValue([])
  onTestFinished(() => knownPeers.mockRestore())
  const author = await AuthorWorkspace.with({})
  const start = async (folder: string, options: Partial<PeerOptions>) => {
    const peer = await createPeer({ dataDirectory: author.path(folder), listen: ['/ip4/127.0.0.1/tcp/0'], ...options })
    onTestFinished(() => peer.stop())
    await peer.start()
    return peer
  }
  const printTicket = async (line: string) => /instar1\S+/.exec(await author.succeed(line))![0]
  await author.succeed(`network create --no-passphrase --private --class ${fixtureModule('relay-with-calls')}`)
  const hub = await start('peer-1', { public: true })
  const ticket = await printTicket('ticket --keys keys')
  await writeFile(author.path('token'), await printTicket('service token create app --ticket --yes'))
  const patiently = { deadlineMs: 40_000 }
  const target = await start('target', { ticket, public: true })
  await target.object(relay, patiently).remember('a note')

  const caller = await start('caller', { ticket })
  expect(await caller.object(relay, patiently).ask(target.peerId)).toBe('a note')
  expect(await author.succeed(`call recall --ticket token --peer ${target.peerId} --timeout 40s`)).toContain('a note')

  const stranger = await connect({ network: parseTicket(ticket).network, addresses: hub.addresses() })
  onTestFinished(() => stranger.close())
  expect(await stranger.call(hub.peerId, { method: 'recall', args: [] })).toBe('')
  await expect(stranger.hello(target.peerId)).rejects.toThrow('no address')
})
