import { fromString } from 'uint8arrays'

const trailCharactersMax = 120
/**
 * The maximum size of a trail, the list of hops that a forwarded call carries. The limit keeps the call small enough to send. It counts
 * bytes rather than characters, because callers can supply multi-byte characters.
 */
const trailBytesMax = 180
const hopSeparator = ' → '
const ellipsis = '…'

/**
 * Appends a hop to the human-readable trail of a forwarded call, for example `A.sum at …kWq3xYzA → B.sum`. Drops the oldest hops to keep
 * the trail within 180 bytes.
 */
export function appendHopToCallTrail(trail: string, step: string): string {
  const steps = [...trail.split(hopSeparator).filter(each => each !== '' && each !== ellipsis), toAsciiHop(step)]
  let kept = steps.length
  const text = (): string =>
    [...(kept < steps.length || trail.startsWith(ellipsis) ? [ellipsis] : []), ...steps.slice(-kept)].join(hopSeparator)
  while (kept > 1 && isTooLong(text())) kept--
  return text()
}

function isTooLong(trail: string): boolean {
  return trail.length > trailCharactersMax || fromString(trail, 'utf8').length > trailBytesMax
}

const stepCharactersMax = 60

/** Replaces characters outside ASCII, because each of them could take several bytes. */
function toAsciiHop(step: string): string {
  const ascii = step.replace(/[^\x20-\x7e…]/g, '?')
  return ascii.length > stepCharactersMax ? `${ascii.slice(0, stepCharactersMax - 1)}${ellipsis}` : ascii
}
