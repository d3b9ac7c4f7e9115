// Each time limit that can fail a release has a setting, with which an operator raises it for one machine. A limit of the peer has its own
// field of `Timing`. All others come from the release or are built in, and `timing.limitFactor` multiplies them.

import type { Timing } from './config.js'

/**
 * Returns the advice that ends the message about an exceeded time limit.
 *
 * @param option the author's option that sets the limit, if there is one
 */
export function raiseWords(setting: keyof Timing, option?: string): string {
  return `(to allow more, raise ${option === undefined ? '' : `${option}, or `}timing.${setting} at the peer)`
}

/** How long a peer may be away during an update of Instar. A hanging candidate keeps it down for some minutes. */
export const restartMsMax = 15 * 60_000
