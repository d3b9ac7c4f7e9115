import { durationWords } from '@instar/core'
import type { Io } from '../io.js'
import { withPeer } from '../control/connect.js'
import type { KeystoreOptions } from '../options/keystore.js'
import { Refused } from '../refused.js'

/** Maximum allowed clock skew. Peers use the same limit. */
const toleranceMs = 5 * 60_000

/**
 * Refuses to sign if this machine's clock is wrong, because the signed document would expire too late or too early. It compares the clock
 * with those of the local peer and its neighbours.
 *
 * @throws Refused if the clock differs by more than 5 minutes, unless `trustClock` is set
 */
export async function assertClock(options: KeystoreOptions, io: Io): Promise<void> {
  if (options.trustClock === true) return
  const { clock } = await withPeer(options, io, async client => client.status())
  const aheadMs = io.now() - Date.parse(clock.now) + (clock.aheadMs ?? 0)
  if (Math.abs(aheadMs) <= toleranceMs) return
  const others = clock.aheadMs === undefined ? 'that of the peer' : 'those of most neighbours of the peer'
  throw new Refused(
    `The clock of this machine is ${durationWords(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'} ${others}, so nothing was signed. Set the clock, or use --trust-clock if the other clocks are wrong.`
  )
}
