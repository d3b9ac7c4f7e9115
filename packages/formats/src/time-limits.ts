// On their own machine, an operator can raise every time limit that can make a release fail. A limit that the peer configures has its own
// field in `Timing`. A limit that comes from the release, or is built in, is multiplied by `timing.limitFactor`.

import type { Timing } from './config.js'

/**
 * Returns the hint at the end of a timeout message, which names the setting that raises the limit.
 * @param option the author's option that sets the limit, if there is one
 */
export function formatHintToRaiseTimeout(setting: keyof Timing, option?: string): string {
  return `(to allow more, raise ${option === undefined ? '' : `${option}, or `}timing.${setting} at the peer)`
}

/**
 * How long a peer may be unreachable during an update of Instar. The limit is long, because a new release that hangs keeps the peer down
 * for some minutes.
 */
export const instarUpdateDowntimeMsMax = 15 * 60_000
