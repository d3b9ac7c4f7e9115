// Detects two running copies of one peer. Each start of a peer is a *run* with a random id. If a data directory is copied and both copies
// are started, two runs share one key but change separate states. Once the runs receive each other's announcements, only one run continues
// to accept commands.
//
// An announcement from another run does not prove that a copy is running. This peer may have sent that announcement itself, before it was
// restored from a backup. A copy is proven only if its announcement mentions the current run's id, because no earlier process could know
// that id.

import * as z from 'zod'

const runId = z.string().regex(/^[0-9a-f]{16}$/)

export const announcedProcessInfoSchema = z.object({
  /** A random id that is new at each start. */
  id: runId,
  /**
   * When the process started, in milliseconds since 1970. If this machine's clock is wrong, the peer corrects the time using its
   * admitted neighbours' clocks.
   */
  startedMs: z.int().min(0),
  /** Increases when an operator chooses this copy of the peer to accept commands. The copy with the highest value wins. */
  chosen: z.int().min(0),
  /** Whether this process refuses commands because a duplicate of the same peer is running. */
  refusesCommands: z.boolean(),
  /** The run id of another process that uses this peer's key, if such a process has announced itself. */
  other: runId.optional()
})

/** The part of an announcement that describes the process that made it. */
export type AnnouncedProcessInfo = Readonly<z.infer<typeof announcedProcessInfoSchema>>

/**
 * Whether this process accepts commands. That depends on whether other copies of the same peer are running.
 *
 * - `alone`: accepts commands. No copy is known, or the operator has chosen this process.
 * - `first`: accepts commands. Another copy exists, and that copy refuses commands.
 * - `second`: refuses commands until an operator chooses one of the copies.
 * - `dismissed`: refuses commands, because the operator has chosen another copy.
 */
export type DuplicatePeerStatus = 'alone' | 'first' | 'second' | 'dismissed'

/** The state that a peer process keeps to detect duplicates of itself and to decide which process accepts commands. */
export interface DuplicateDetectionState {
  readonly id: string
  readonly chosen: number
  readonly standing: DuplicatePeerStatus
  readonly other?: string
  /** The highest `chosen` counter that any copy of this peer has announced. */
  readonly chosenHeard: number
}

/** Whether this process refuses commands because a duplicate of the same peer exists. */
export function isReadOnlyDuplicatePeer({ standing }: Pick<DuplicateDetectionState, 'standing'>): boolean {
  return standing === 'second' || standing === 'dismissed'
}

/** Handles an announcement from another process with this peer's key, and decides whether this process still accepts commands. */
export function handleDuplicatePeerAnnouncement(
  own: DuplicateDetectionState,
  their: AnnouncedProcessInfo,
  startedMs: number
): DuplicateDetectionState {
  const met = { ...own, other: their.id, chosenHeard: Math.max(own.chosenHeard, their.chosen) }
  return their.other === own.id ? { ...met, standing: resolveDuplicateStatus(own, their, startedMs) } : met
}

function resolveDuplicateStatus(
  own: DuplicateDetectionState,
  their: AnnouncedProcessInfo,
  startedMs: number
): DuplicatePeerStatus {
  if (their.chosen !== own.chosen) return their.chosen > own.chosen ? 'dismissed' : own.standing
  if (isReadOnlyDuplicatePeer(own)) return own.standing
  if (their.refusesCommands) return 'first'
  const isLater = startedMs === their.startedMs ? own.id > their.id : startedMs > their.startedMs
  return isLater ? 'second' : 'first'
}

/** Records that the operator has chosen this copy of the peer to accept commands. Overrides earlier choices. */
export function markAsChosenByOperator(own: DuplicateDetectionState): DuplicateDetectionState {
  return { ...own, standing: 'alone', chosen: Math.max(own.chosen, own.chosenHeard) + 1 }
}
