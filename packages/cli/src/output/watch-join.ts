import { durationWords } from '@instar/core'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/common.js'

/** Waits until a fresh signed timestamp confirms the peer's trust documents. Returns false if that takes longer than `waitMs`. */
export async function watchJoin(options: PeerOptions, io: Io, waitMs: number): Promise<boolean> {
  let isWaiting = false
  try {
    return await withPeer({ ...options, timeout: waitMs }, io, async client => {
      for await (const event of client.events()) {
        if (event.type !== 'status') continue
        const { freshUntil } = event.status.trust
        if (freshUntil !== undefined) {
          io.result({ freshUntil }, () => `The trust documents are fresh until ${freshUntil}.`)
          return true
        }
        if (!isWaiting) io.line(`Waiting up to ${durationWords(waitMs)} for a timestamp from a peer with online keys …`)
        isWaiting = true
      }
      return false
    })
  } catch (thrown) {
    if ((thrown as { code?: unknown }).code === 'Timeout') return false
    throw thrown
  }
}
