import { execFileSync } from 'node:child_process'
import { rm } from 'node:fs/promises'
import type { LocalPeer, LocalPeerStartOptions } from '@instar/cli/testing'
import { killNow, listHostPids } from '../fixtures/processes.js'

/**
 * Stops a peer and copies its data directory. Returns a function that restores this copy and starts the peer. It can be called any number
 * of times.
 */
export async function saveDataTemplate(peer: LocalPeer): Promise<(options?: LocalPeerStartOptions) => Promise<void>> {
  const template = `${peer.dataDirectory}.template`
  await peer.stop()
  await rm(template, { recursive: true, force: true })
  copyExactly(peer.dataDirectory, template)
  return async options => {
    await killPeerAndHosts(peer)
    await rm(peer.dataDirectory, { recursive: true, force: true })
    copyExactly(template, peer.dataDirectory)
    await peer.start(options)
  }
}

/** Copies the contents of a folder. It preserves hard links and timestamps, because snapshots rely on them. */
export function copyExactly(from: string, to: string): void {
  execFileSync('cp', ['-a', `${from}/.`, to])
}

/** Kills all processes of the last test case, so that they cannot write into the new data directory. */
async function killPeerAndHosts(peer: LocalPeer): Promise<void> {
  if (peer.pid === undefined) return
  const hosts = await listHostPids(peer.pid)
  await peer.kill()
  killNow(hosts)
}
