import * as z from 'zod'
import { labelsSchema } from './labels.js'
import { weekdays } from './maintenance-window.js'
import {
  classNameSchema,
  durationUpToDaysSchema,
  groupNameSchema,
  hexDigestSchema,
  isoTimeSchema,
  peerIdSchema
} from './fields.js'

const timeOfDay = z.string().regex(/^([01]\d|2[0-3]):[0-5]\d$/)

const stageSchema = z.union([
  /** The given percentage of peers, counted from the start of the order in which peers upgrade. The first peer is always included. */
  z.strictObject({ percent: z.int().min(1).max(99) }),
  /** All peers that have these labels. */
  z.strictObject({
    labels: labelsSchema.refine(labels => Object.keys(labels).length > 0, 'a stage needs at least one label')
  }),
  z.strictObject({ peers: z.array(peerIdSchema).min(1).max(100) })
])

const simpleStrategySchema = z.discriminatedUnion('type', [
  /**
   * Upgrade as soon as possible. Only the mandatory checks apply: valid signatures, the version's health, and the group's limit on
   * unavailable members.
   */
  z.strictObject({ type: z.literal('eager') }),
  /**
   * Upgrade in waves of 1, 2, 4, … peers. The size doubles until it reaches a quarter of the peers that run the class. A wave starts when
   * 80 % of the peers in earlier waves have committed.
   */
  z.strictObject({ type: z.literal('waves') }),
  /** At most `maxUnavailable` peers upgrade at a time. The limit applies to the members of `group`, or by default to all peers that run the class. */
  z.strictObject({
    type: z.literal('rolling'),
    maxUnavailable: z.int().min(1).max(10_000),
    group: groupNameSchema.optional()
  }),
  /** Upgrade at this time or later. */
  z.strictObject({ type: z.literal('at'), time: isoTimeSchema }),
  /** Upgrade when an operator of this peer approves. */
  z.strictObject({ type: z.literal('manual') }),
  /** Upgrade on these days, between the local times `from` and `to`. If `to` is at or before `from`, the window ends on the next day. */
  z.strictObject({
    type: z.literal('window'),
    days: z.array(z.enum(weekdays)).min(1).max(7),
    from: timeOfDay,
    to: z.union([timeOfDay, z.literal('24:00')]),
    /** An IANA time zone name, or `UTC`. */
    zone: z.string().regex(/^[A-Za-z][A-Za-z0-9_+/-]{0,63}$/)
  }),
  /** Spread the upgrades evenly over this time. */
  z.strictObject({ type: z.literal('gradual'), overMs: durationUpToDaysSchema(366).min(1) }),
  /** Each stage is one wave. The remaining peers form the last wave. */
  z.strictObject({
    type: z.literal('canary'),
    stages: z.array(stageSchema).min(1).max(16),
    /** The minimum duration of each trial. The class upgrade's `stableMs` must be at least this long. */
    soakMs: durationUpToDaysSchema(1).optional()
  }),
  /** All peers upgrade together, once this time has come and every peer is ready. */
  z.strictObject({ type: z.literal('bigFlip'), time: isoTimeSchema }),
  /** Upgrade when nearly all peers of another class have committed the version. `class` is the name that the other class has in the new version. */
  z.strictObject({ type: z.literal('afterClass'), class: classNameSchema }),
  /** Upgrade only while the peer receives at most this many calls per second. */
  z.strictObject({ type: z.literal('whenIdle'), callsPerSecond: z.int().min(0).max(1_000_000) }),
  /** Upgrade when the author's function allows it. The function is the default export of the module `entry`, in a bundle of its own. */
  z.strictObject({ type: z.literal('function'), bundle: hexDigestSchema, entry: z.string().min(1).max(200) })
])

const parts = z.array(simpleStrategySchema).min(2).max(8)

const strategySchema = z.discriminatedUnion('type', [
  ...simpleStrategySchema.options,
  /** Upgrade when all the listed strategies allow the upgrade at the same time. */
  z.strictObject({ type: z.literal('all'), of: parts }),
  /** Upgrade when at least one of the listed strategies allows the upgrade. */
  z.strictObject({ type: z.literal('any'), of: parts }),
  /** Upgrade in two stages, each with its own strategy: first the selected peers, then all other peers. */
  z.strictObject({
    type: z.literal('firstThen'),
    peers: stageSchema,
    first: simpleStrategySchema,
    others: simpleStrategySchema
  })
])

/**
 * Defines when peers upgrade. A peer upgrades when the strategy allows it, and at the latest after the deadline. The deadline does not
 * apply while failures have paused the roll-out (R16).
 */
export const scheduleSchema = z.strictObject({
  strategy: strategySchema,
  /**
   * Makes the last member of a group wait before it upgrades (§3). With `'approval'`, it waits for its operator's approval. With a number,
   * it waits until the other members have been up for that many milliseconds.
   */
  beforeLast: z.union([z.literal('approval'), durationUpToDaysSchema(30).min(1)]).optional(),
  /**
   * After this time, a peer upgrades even if the strategy says to wait. The trust, health and limit checks still apply (§1). Each peer
   * postpones the deadline by the time that passed from the descriptor's `createdAt` until the peer was ready to upgrade.
   */
  deadline: isoTimeSchema,
  /** The maximum extra delay that each peer adds to the deadline. It keeps the remaining peers from all upgrading at the same moment (R16). */
  deadlineSpreadMs: durationUpToDaysSchema(30)
})

/** The rule that decides when a peer upgrades. The trust, health and limit checks must also pass. */
export type Strategy = Readonly<z.infer<typeof strategySchema>>
/** A strategy without nested strategies. */
export type SimpleStrategy = Readonly<z.infer<typeof simpleStrategySchema>>
/** A scheduling function that an author has written. */
export type FunctionStrategy = Extract<SimpleStrategy, { type: 'function' }>
/** Selects the peers of one stage of a roll-out: by percentage, by labels or by id. */
export type RollOutStage = Readonly<z.infer<typeof stageSchema>>
/** A strategy with its deadline. */
export type Schedule = Readonly<z.infer<typeof scheduleSchema>>

/** Returns the nested strategies of a combined strategy. For a simple strategy, returns a list with only that strategy. */
export function flattenStrategy(strategy: Strategy): readonly SimpleStrategy[] {
  switch (strategy.type) {
    case 'all':
    case 'any':
      return strategy.of
    case 'firstThen':
      return [strategy.first, strategy.others]
    default:
      return [strategy]
  }
}

/** Returns the custom scheduling functions that a strategy contains. */
export function listSchedulingFunctions(strategy: Strategy): readonly FunctionStrategy[] {
  return flattenStrategy(strategy).filter(part => part.type === 'function')
}

/**
 * Whether a peer needs its operator's approval even after the deadline (R16). If either stage of a `firstThen` strategy is `manual`, the
 * peers of both stages need approval. Otherwise the second stage could upgrade while the first stage still waits for its approval.
 */
export function strategyNeedsApproval(strategy: Strategy): boolean {
  if (strategy.type === 'any') return strategy.of.every(strategyNeedsApproval)
  return flattenStrategy(strategy).some(part => part.type === 'manual')
}

/** Returns the minimum trial duration that a strategy requires. */
export function requiredSoakMs(strategy: Strategy): number {
  return Math.max(0, ...flattenStrategy(strategy).map(part => (part.type === 'canary' ? (part.soakMs ?? 0) : 0)))
}
