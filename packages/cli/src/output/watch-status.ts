import { defined } from '@instar/core'
import type { ControlEvent } from '@instar/node/control'
import type { ControlClient } from '../control/control-client.js'
import type { Io } from '../io.js'
import { eventText } from './event-text.js'
import type { Lines } from './lines.js'
import { statusText } from './status-text.js'

const recentMax = 8
/** Maximum number of peers shown by `--watch`. Output that is taller than the terminal would lose its first lines. */
const peerRowsWatched = 10

/**
 * Shows the status of a peer until the peer stops. On a terminal, the status is redrawn in place. Otherwise the command prints the phase
 * of the newest version, and then a line for each event.
 */
export async function watchStatus(client: ControlClient, io: Io): Promise<void> {
  const recent: string[] = []
  const page = io.isJson ? undefined : await io.openPage?.()
  let status: Lines = ''
  for await (const event of client.events()) {
    const text = eventText(status === '' ? toNewestPhase(event) : event, io)
    if (io.isJson) io.result(event, () => '')
    else if (page === undefined && text !== undefined) io.line(text)
    if (text !== undefined) recent.push(text)
    if (recent.length > recentMax) recent.shift()
    if (event.type === 'status') status = statusText(event.status, io, io.now(), peerRowsWatched)
    page?.draw([status, '', ...recent])
  }
  page?.close()
  io.line('The peer has stopped.')
}

/**
 * Converts a status event to a phase event for the newest version. A script that starts watching late thus still sees the current phase,
 * instead of waiting for it forever.
 */
function toNewestPhase(event: ControlEvent): ControlEvent {
  const newest = event.type === 'status' ? event.status.versions.at(-1) : undefined
  if (newest === undefined) return event
  const { version, phase, reason } = newest
  return { type: 'phase', at: event.at, version, phase, ...defined({ reason }) }
}
