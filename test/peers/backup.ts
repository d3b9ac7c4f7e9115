// The steps that the tests of backups share.

import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import type { LocalPeer } from '@instar/cli/testing'
import { expect } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

export const backupFile = () => join(network.directory, 'backup.tar.gz')
export const read = async (peer: LocalPeer) => (await (await fetch(`${peer.httpUrl}/text`)).json()) as string

export async function add(peer: LocalPeer, text: string): Promise<void> {
  expect((await fetch(`${peer.httpUrl}/text`, { method: 'POST', body: JSON.stringify(text) })).status).toBe(200)
}

export async function start(peer: LocalPeer): Promise<void> {
  await peer.start({ words: ['--allow-programs', '--http', '0'] })
  await peer.until('serves', ({ served }) => served !== undefined)
}

export async function startDiary(kind: string, place: { adopt?: string } = {}): Promise<LocalPeer> {
  await createNetwork({ ...place, classes: [fixtureModule(`diary/${kind}-first`)] })
  const peer = network.addPeer('one')
  await start(peer)
  return peer
}

async function runPeerCommand(peer: LocalPeer, ...words: string[]): Promise<string> {
  const { code, out, err } = await runCliCaptured(['peer', ...words, '--data', peer.dataDirectory])
  if (code !== 0) throw new Error(err)
  return out
}

export const backUp = (peer: LocalPeer) => runPeerCommand(peer, 'backup', backupFile())
export const restore = (peer: LocalPeer, ...words: string[]) =>
  runPeerCommand(peer, 'restore', backupFile(), '--yes', ...words)
