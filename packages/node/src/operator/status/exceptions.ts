import type { PeerState } from '@instar/core'
import { createThrottle, listUpgradeModules, setAndEvictOldest, type HostPlan } from '@instar/formats'
import type { Logger } from 'pino'
import * as z from 'zod'
import type { WhyReport } from '../schema/why.js'

type Exception = NonNullable<WhyReport['exceptions']>[number]

/** The schema of a host's exception report. The service's own code can forge such a report, so the peer validates its shape and limits its size. */
const reportSchema = z.object({
  bundle: z.string().optional(),
  message: z.string().transform(text => text.slice(0, 1000)),
  stack: z.array(z.string().transform(text => text.slice(0, 300))).transform(frames => frames.slice(0, 10))
})

const locationsMax = 5

/**
 * Logs the unexpected errors of the authors' code, and keeps the last ones for `instar why`. Other peers can read them only if the setting
 * `shareOutput` is on.
 */
export class ServiceExceptionLog {
  readonly #log: Pick<Logger, 'error'>
  readonly #wallMs: () => number
  readonly #isDue: (location: string) => boolean
  readonly #byLocation = new Map<string, Exception>()

  constructor(log: Pick<Logger, 'error'>, wallMs: () => number) {
    this.#log = log
    this.#wallMs = wallMs
    this.#isDue = createThrottle({ spanMs: 1000, now: wallMs })
  }

  /** Records an exception that a host has reported. Each source location is logged at most once a second. */
  add(report: unknown, { className, object }: HostPlan, versions: PeerState['log']): void {
    const parsed = reportSchema.safeParse(report)
    if (!parsed.success) return
    const { bundle = object.bundle, message, stack } = parsed.data
    // Attribute the error to the version that delivered the code. For example, a past simulation object serves an old version, but a later
    // version delivered its code.
    const brought = versions.findLast(({ descriptor }) =>
      descriptor.classes.flatMap(listUpgradeModules).some(code => code.bundle === bundle)
    )
    const { version } = bundle === object.bundle || brought === undefined ? object : brought
    const location = `${version} ${stack[0] ?? ''}`
    const at = new Date(this.#wallMs()).toISOString()
    setAndEvictOldest(this.#byLocation, location, { version, message, stack, at }, locationsMax)
    if (this.#isDue(location)) this.#log.error({ version, stack }, `${className} version ${version} threw ${message}`)
  }

  /** Returns the last error at each source location, the newest first. */
  list(): Exception[] {
    return [...this.#byLocation.values()].reverse()
  }
}
