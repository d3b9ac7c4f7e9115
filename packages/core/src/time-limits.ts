// On their own machine, an operator can raise every time limit that can make a release fail. Each of the peer's own limits has a field in
// `Timing`. All other limits come from the release or are built in. The operator raises those with the multiplier `timing.limitFactor`.

import type { Timing } from './config.js'

/**
 * Returns the hint at the end of a timeout message, which names the setting that raises the limit.
 * @param option the author's option that sets the limit, if there is one
 */
export function formatRaiseTimeoutHint(setting: keyof Timing, option?: string): string {
  return `(to allow more, raise ${option === undefined ? '' : `${option}, or `}timing.${setting} at the peer)`
}

/** How long a peer may be unreachable during an update of Instar. If the new release hangs, the peer is down for some minutes. */
export const instarUpdateDowntimeMsMax = 15 * 60_000
