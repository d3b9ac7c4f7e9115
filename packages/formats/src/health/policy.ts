import { serviceTraitsOf, type ServiceTraitsSource } from '../service-traits.js'
import * as z from 'zod'
import { maybeParseJson } from '../codec/json.js'
import { omitUndefined } from '../primitives/defined.js'
import { formatDuration } from '../format.js'

const yearMs = 366 * 86_400_000
const milliseconds = z.int().min(0).max(yearMs)
const percent = z.int().min(1).max(100)

/** A probe's arguments are stored as text, because they can contain non-integer numbers, which canonical JSON forbids. */
const jsonArray = z
  .string()
  .max(1000)
  .refine(text => Array.isArray(maybeParseJson(text)), 'not a JSON array')

const probeSchema = z.strictObject({
  /** A query of the new class that the peer calls regularly, to check the version's health even when there are no callers. */
  method: z.string().min(1).max(255),
  /** The arguments of the query, as a JSON array in text form. If omitted, the query gets no arguments. */
  args: jsonArray.optional(),
  /** The time between two probes. Default: 5 s. */
  everyMs: milliseconds.min(100).optional(),
  /** The timeout of a probe. A probe that takes longer counts as missed. Default: 2 s. */
  timeoutMs: milliseconds.min(10).optional(),
  /** The trial fails after this many missed probes in a row. Default: 3. */
  missesMax: z.int().min(1).max(1000).optional()
})

/** The rules for evaluating the trial of a class upgrade (§15). {@link resolveHealthPolicy} fills in absent fields. */
export const healthPolicySchema = z.strictObject({
  /** If true, the version fails only if it cannot load, start or convert the state. All other fields are then ignored. Default: false. */
  off: z.boolean().optional(),
  /** If false, the rehearsal replays no recent requests and no stored entries. Default: true. */
  replay: z.boolean().optional(),
  /** The warm-up period of a trial. Errors are ignored while caches fill and callers reconnect. Default: 0. */
  waitMs: milliseconds.optional(),
  /**
   * The trial fails if the version is not committed within this time. If omitted or 0, there is no limit. The trial does not time out while
   * its commit is blocked only by expired trust metadata or by failures at other peers.
   */
  timeoutMs: milliseconds.optional(),
  /**
   * What happens after a failed trial. `back`: the peer rolls back. `hold`: the peer keeps the version, and the operator decides. Default:
   * `back`.
   */
  onFailure: z.enum(['back', 'hold']).optional(),
  /**
   * The minimum number of completed calls before the error rate is evaluated. A commit also needs this many successful calls, unless
   * `idleCommitMs` has passed. Default: 20.
   */
  minCalls: z.int().min(1).max(1_000_000).optional(),
  /** The trial fails if the share of failed calls grows by this number of percentage points. Default: 5. */
  errorPercent: percent.optional(),
  /** After this time, a trial can commit with fewer than `minCalls` successful calls. Default: 0, so only `stableMs` must pass. */
  idleCommitMs: milliseconds.optional(),
  /** The health probe. By default, a program is probed with its `ready` check, and a class is not probed. */
  probe: probeSchema.optional(),
  /**
   * The roll-out stops once this percentage of the peers that tried the version report a failure. At least two peers must report one (§1).
   * Default: 20.
   */
  abortPercent: percent.optional()
})

type WrittenHealth = z.infer<typeof healthPolicySchema>

type Complete<T> = { readonly [K in keyof T]-?: NonNullable<T[K]> }

/** A health policy as the author writes it. All fields are optional. */
export type DeclaredHealthPolicy = Readonly<WrittenHealth>

/** A health policy with all defaults filled in. Only the probe is optional. */
export type HealthPolicy = Complete<Omit<WrittenHealth, 'probe'>> & {
  readonly probe: Complete<NonNullable<WrittenHealth['probe']>> | undefined
}

const defaults: HealthPolicy = Object.freeze({
  off: false,
  replay: true,
  waitMs: 0,
  timeoutMs: 0,
  onFailure: 'back',
  minCalls: 20,
  errorPercent: 5,
  idleCommitMs: 0,
  probe: undefined,
  abortPercent: 20
})
const probeDefaults = Object.freeze({ args: '[]', everyMs: 5000, timeoutMs: 2000, missesMax: 3 })

/**
 * A pseudo method name for the probe that runs a program's `ready` check instead of a query. The name includes backticks, so that it cannot
 * be mistaken for the name of a real query.
 */
export const readyProbeMethod = '`ready`'
/** The timeout of one `ready` check. It is needed because a server may accept a connection, and then never respond. */
export const readyCheckTimeoutMs = 5000
const readyProbe = Object.freeze({ ...probeDefaults, method: readyProbeMethod, timeoutMs: readyCheckTimeoutMs })

interface UpgradeWithHealth extends ServiceTraitsSource {
  readonly health?: DeclaredHealthPolicy | undefined
}

/** Returns the health policy of a class upgrade, with defaults for absent fields. */
export function resolveHealthPolicy(upgrade: UpgradeWithHealth | undefined): HealthPolicy {
  const { probe, ...given } = upgrade?.health ?? {}
  if (given.off === true) return { ...defaults, off: true, replay: false }
  const byDefault = serviceTraitsOf(upgrade).isProbedByDefault ? readyProbe : undefined
  return {
    ...defaults,
    ...omitUndefined(given),
    probe: probe === undefined ? byDefault : { ...probeDefaults, ...(omitUndefined(probe) as Complete<typeof probe>) }
  }
}

/** Returns a message that explains why a value is not a valid health policy, or undefined if it is valid. */
export function validateHealthPolicy(value: unknown): string | undefined {
  const parsed = healthPolicySchema.safeParse(value)
  return parsed.success ? undefined : z.prettifyError(parsed.error).replace(/\s*\n\s*/g, ' ')
}

/** Describes a health policy for people, without a full stop. */
export function describeHealthPolicy(
  upgrade: UpgradeWithHealth & {
    readonly stableMs: number
    readonly back: string
  }
): string {
  const policy = resolveHealthPolicy(upgrade)
  const { onFailure, minCalls, errorPercent, idleCommitMs, timeoutMs, waitMs, probe } = policy
  if (policy.off)
    return `committed after ${formatDuration(upgrade.stableMs)}; the health checks are OFF, so crashes and errors neither roll it back nor pause the roll-out`
  const end =
    upgrade.back === 'none'
      ? 'it keeps running and needs a person'
      : onFailure === 'back'
        ? 'it rolls back'
        : 'its operator decides'
  const failed = [
    `its error rate rises by ${errorPercent} points (over at least ${minCalls} calls and 5 errors)`,
    'it crashes twice',
    ...(probe === undefined ? [] : [`it misses ${probe.missesMax} probes (${probe.method}) in a row`]),
    ...(timeoutMs === 0 ? [] : [`it is not committed within ${formatDuration(timeoutMs)}`])
  ]
  const calls =
    idleCommitMs === 0
      ? ''
      : ` and ${minCalls} successful calls, or after ${formatDuration(idleCommitMs)} without enough calls`
  return [
    `committed after ${formatDuration(upgrade.stableMs)} without a crash${calls}`,
    `if ${failed.join(', or ')}, ${end}`,
    ...(waitMs === 0 ? [] : [`errors in the first ${formatDuration(waitMs)} do not count`]),
    ...(policy.replay ? [] : ['NO recent requests or stored entries are replayed before the switch'])
  ].join('; ')
}
