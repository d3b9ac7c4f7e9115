/** The file name of the author's module in the sandbox. Stack traces contain it. */
export const scheduleModuleName = 'schedule'

/**
 * The wrapper module that calls the author's function inside the sandbox. It exchanges only strings with the peer. The author's code can
 * tamper with the wrapper, so the peer validates every result.
 */
export const sandboxWrapperSource = `
import { factsOf } from '@instar/scheduler'

const { hostTimeIn } = globalThis
delete globalThis.hostTimeIn

// Disable Math.random. A fixed seed would give all peers the same number, and a varying seed would make decisions irreproducible.
Math.random = () => {
  throw new Error('Math.random is not available: use self.place, which is spread evenly from 0 to 1')
}

function timeIn(zone) {
  const json = hostTimeIn(zone)
  if (json === '') throw new RangeError('there is no time zone ' + zone)
  return JSON.parse(json)
}

globalThis.decide = (schedule, inputs) => {
  const answer = schedule(factsOf(JSON.parse(inputs), timeIn))
  if (answer?.decision === undefined)
    throw new TypeError('the function returned ' + String(answer) + ' instead of go() or wait(reason)')
  // Truncate the lists of awaited peers, which can have thousands of entries, to keep the result small.
  return JSON.stringify({ ...answer, waitsFor: answer.waitsFor?.slice(0, 500), blockedBy: answer.blockedBy?.slice(0, 400) })
}
`
