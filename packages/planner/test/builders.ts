// Builders for the inputs of the planner. The test service has the class `Shop`. Each contract has a single query, and the tests identify
// the contract by that query's name, such as `a`.
import type { BuiltBundle, ContractSummary, ModuleMetadata } from '@instar/bundler'
import {
  appendVersion,
  classesAtVersion,
  encodeDescriptor,
  listParentVersions,
  omitUndefined,
  parseDescriptor,
  previousVersionInChannel,
  revertHaltReasonPrefix,
  sha256Hex,
  sourceVersionOf,
  toCanonicalJson,
  type ClassUpgrade,
  type Descriptor,
  type MigrationSteps,
  type Program,
  type VersionLog
} from '@instar/formats'
import type { NeighbourStatus, PeerStatus } from '@instar/node/control'
import { expect } from 'vitest'
import type { ReleaseDraft } from '../src/draft/draft-upgrade.js'
import type { BuiltClass, PlannerContext, ReleaseSettings } from '../src/draft/inputs.js'

/**
 * How a version changes one class. The default is a patch of `Shop`. If the class is a program in the base version, it stays a program with
 * the same settings.
 */
interface ClassChange extends Partial<Omit<ClassUpgrade, 'program'>> {
  /** The name of the contract. Default: the contract of the base version, or else `a`. */
  readonly contract?: string
  /** A label for the code, from which the bundle's hash and the entry file's name are derived. Default: `v1` in version 1, and so on. */
  readonly code?: string
  readonly program?: Partial<Program>
}

/** A published version. It has an upgrade from each parent and each superseded version, apart from those in `withoutUpgradeFrom`. */
export interface VersionSpec extends ClassChange, Partial<Omit<Descriptor, 'classes' | 'steps'>> {
  readonly classes?: readonly ClassChange[]
  readonly steps?: Partial<MigrationSteps>
}

const network = '0'.repeat(64)
const createdAt = '2029-01-01T00:00:00.000Z'
const schedule = { strategy: { type: 'eager' }, deadline: createdAt, deadlineSpreadMs: 0 } as const

/** Version 1 of a class. */
export const firstVersion: VersionSpec = {}
/** Version 1 of a service with the two classes `Shop` and `Mail`. */
export const shopAndMail: VersionSpec = { classes: [{}, { newClass: 'Mail' }] }
/** A release of a program. */
export const programRelease: VersionSpec = { program: {} }
/** A patch: new code with the same contract. */
export const patch: VersionSpec = {}
/** An upgrade that keeps the contract, and converts the state. */
export const transform = { transform: 'whole' } as const
/** A release of a program that migrates its data with a single command, as the option `--migrate` of Instar 0.3.0 declared it. */
export const legacyMigration: VersionSpec = { ...transform, program: { migrate: ['convert'] } }
/** An upgrade with direct simulation objects. */
export const direct = (contract: string): VersionSpec => ({ contract, future: 'direct', past: 'direct', ...transform })
/** An upgrade with a twin. */
export const twin = (contract: string): VersionSpec => ({
  contract,
  future: 'twin',
  past: 'twin',
  transform: 'mapping',
  back: 'exact'
})
/** A release that follows `base` in the channel `beta`. */
export const beta = (base: number, more?: VersionSpec): VersionSpec => ({ channels: { beta: base }, ...more })
/** A release that follows `base` in the channel `stable`, in a network with channels. */
export const stable = (base: number, more?: VersionSpec): VersionSpec => ({ channels: { stable: base }, ...more })
/** A release of a program whose folder contains migration steps with these names. */
export const withSteps = (...names: string[]): VersionSpec => ({ steps: { files: stepFiles(...names) } })
/** An update of Instar. */
export const update = (release = '0.5.0'): VersionSpec => ({
  classes: [],
  instar: { release, files: {}, schedule, stableMs: 0 }
})

/** Maps the names of migration steps to their hashes. A hash depends only on the part after the hyphen, so `1-a` and `2-a` count as the same code. */
export function stepFiles(...names: string[]): MigrationSteps['files'] {
  return Object.fromEntries(names.map(name => [name, sha256Hex(name.replace(/.*-/, '')).slice(0, 8)]))
}

/** Returns the contract whose only method is this query. */
export function contractWith(query: string, name = 'Shop') {
  return { name, methods: [{ name: query, kind: 'query', input: 'in', output: 'out' }] } satisfies ContractSummary
}

const hashContract = (query: string, name: string) => sha256Hex(toCanonicalJson(contractWith(query, name)))
const findContract = ({ newClass, contract }: ClassUpgrade) =>
  ['a', 'b', 'c', 'd'].find(each => hashContract(each, newClass) === contract)!

/** Creates a program. The hash of its files is derived from the label `code`. */
export function createProgram(code: string, settings?: Partial<Program>): Program {
  return { run: ['shop'], config: [], ...settings, files: { any: sha256Hex(code) } }
}

/** Creates a version log from these versions, the first of which is version 1. It uses no function of the planner. */
export function createLog(...versions: VersionSpec[]): VersionLog {
  return versions.reduce(publish, [])
}

function publish(
  log: VersionLog,
  { steps, classes, notes = '', runtime = '>=0.0.0', ...fields }: VersionSpec
): VersionLog {
  const { channels, includes, supersedes = [], withoutUpgradeFrom, reverts, instar, ...change } = fields
  const [version, previous] = [log.length + 1, log.at(-1)?.chainId ?? network]
  const place = { version, supersedes, ...omitUndefined({ channels, includes, withoutUpgradeFrom, reverts, instar }) }
  const sources = [...listParentVersions(place), ...supersedes].filter(each => !withoutUpgradeFrom?.includes(each))
  return appendVersion(log, {
    format: 1,
    network,
    previous,
    title: `version ${version}`,
    notes,
    createdAt,
    runtime,
    ...place,
    ...(steps && { steps: [{ className: 'Shop', files: {}, gone: [], accepted: [], had: {}, ...steps }] }),
    classes: sources.flatMap(from =>
      (classes ?? [change]).map(each => toUpgrade(each, log, from, previousVersionInChannel(place)))
    )
  })
}

function toUpgrade(change: ClassChange, log: VersionLog, from: number, base: number): ClassUpgrade {
  const { newClass = 'Shop', code = `v${log.length + 1}`, contract: query, program: settings, ...fields } = change
  const [before, inherited] = [from, base].map(each => classesAtVersion(log, each).get(newClass))
  const contract = hashContract(query ?? (inherited ? findContract(inherited) : 'a'), newClass)
  const program =
    (settings ?? inherited?.program) &&
    createProgram(code, omitUndefined({ ...inherited?.program, migrate: undefined, ...settings }))
  const compatible = before?.contract === contract
  return {
    transform: 'none',
    durability: 'os',
    schedule,
    probationMs: 0,
    stableMs: 0,
    retirement: { quietMs: 0 },
    ...omitUndefined({ from: from === log.length ? undefined : from, oldClass: before?.newClass, program }),
    newClass,
    contract,
    compatible,
    // All program releases with the same contract share one module, and so have the same bundle.
    bundle: program ? contract : sha256Hex(newClass + code),
    entry: `${code}.mjs`,
    state: program ? 'directory' : 'managed',
    back: compatible && !program && !fields.transform ? 'exact' : 'copy',
    ...fields
  }
}

/** Returns the module `<code>.ts`. By default, it defines the class `Shop` with the contract `a`. */
export function classModule(code = 'new', facts: Partial<ModuleMetadata> = {}): BuiltClass {
  const { newClass = 'Shop' } = facts
  return {
    built: { bundle: sha256Hex(newClass + code), entry: `${code}.mjs` } as BuiltBundle,
    facts: {
      kind: 'class',
      newClass,
      contract: contractWith('a', newClass),
      transform: 'none',
      state: 'managed',
      compatible: false,
      ...facts
    },
    source: `${code}.ts`,
    hints: []
  }
}

/** Returns the module `<from>-to-<to>.ts`, which upgrades `Shop` between these contracts with a transform. */
export function upgradeModule(from: string, to: string, facts?: Partial<ModuleMetadata>): BuiltClass {
  const contracts = { oldContract: contractWith(from), contract: contractWith(to), compatible: from === to }
  return classModule(`${from}-to-${to}`, { kind: 'upgrade', oldClass: 'Shop', ...contracts, ...transform, ...facts })
}

/** Returns the module `<code>.ts`, which defines `Shop` as a program. */
export function programModule(code = 'new', settings?: Partial<Program>, steps?: MigrationSteps['files']): BuiltClass {
  const builtProgram = { program: createProgram(code, settings), steps, bundles: [], hints: [] }
  return { ...classModule(code, { state: 'directory' }), builtProgram }
}

/** What a peer announces about one version. */
export type AnnouncedProgress = NeighbourStatus['versions'][number]

/** Returns the status of a live member named `ada`, which runs this version and has committed it. */
export function peerAt(running: number, more?: Partial<NeighbourStatus>): NeighbourStatus {
  const member = { peer: 'ada', class: 'Shop', instar: '0.5.0', admitted: true, reachable: true }
  return { ...member, running, floor: running, versions: [], ...more } as NeighbourStatus
}

/** Like {@link peerAt}, in the channel `beta`. */
export const betaPeerAt = (running: number, more?: Partial<NeighbourStatus>) =>
  peerAt(running, { channel: 'beta', ...more })
/** Returns a member at which this version has failed, so that it still runs the previous version. */
export const failedAt = (version: number, more?: Partial<AnnouncedProgress>) =>
  peerAt(version - 1, { versions: [{ version, phase: 'failed', reason: 'it crashed', ...more }] })
/** A member that runs this version on trial. */
export const onTrial = (version: number, more?: Partial<AnnouncedProgress>) =>
  peerAt(version, { floor: version - 1, versions: [{ version, phase: 'trial', ...more }] })
/** Returns a copy of the member that is unreachable. */
export const silent = (peer: NeighbourStatus) => ({ ...peer, reachable: false })
/** Returns a copy of the member that follows the channel `beta`. */
export const inBeta = (peer: NeighbourStatus) => ({ ...peer, channel: 'beta' })

/** The contents of the status of the author's peer: other peers, halts, forks and its own version. */
export interface StatusOptions {
  /** The other peers. They get the names ada, ben, cy and dan, in this order. */
  readonly peers?: readonly NeighbourStatus[]
  readonly halted?: readonly number[]
  readonly reverted?: readonly number[]
  readonly forks?: readonly number[]
  /** The version that the author's peer `me` has committed. If absent, that peer has not joined, and runs no service. */
  readonly localVersion?: number
  /** Further fields of the status. */
  readonly local?: Partial<Record<keyof PeerStatus, unknown>>
}

/** Returns a status with the fields that the planner reads. */
export function createStatus({
  peers = [],
  halted = [],
  reverted = [],
  forks = [],
  localVersion,
  local
}: StatusOptions = {}): PeerStatus {
  const halts = [
    ...halted.map(version => ({ version, reason: 'too slow' })),
    ...reverted.map(version => ({ version, reason: revertHaltReasonPrefix }))
  ]
  return {
    ...peerAt(localVersion ?? 0, { peer: 'me' }),
    joined: localVersion !== undefined,
    running: { version: localVersion ?? 0 },
    host: {},
    trust: { halts, forks },
    peers: peers.map((each, i) => ({ ...each, peer: ['ada', 'ben', 'cy', 'dan'][i] })),
    ...local
  } as unknown as PeerStatus
}

/** Creates the planner's context for a peer that has the code of all these versions. */
export function createPlannerContext(versions: VersionSpec[], situation?: StatusOptions): PlannerContext {
  const log = createLog(...versions)
  const at = async (newClass: string, version: number): Promise<BuiltClass> => {
    const upgrade = classesAtVersion(log, version).get(newClass)!
    const { bundle, entry, state, program } = upgrade
    return {
      ...classModule(`${newClass}-${version}`, {
        newClass,
        state,
        contract: contractWith(findContract(upgrade), newClass)
      }),
      built: { bundle, entry } as BuiltBundle,
      builtProgram: program && { program, bundles: [], hints: [] }
    }
  }
  return { log, status: createStatus(situation), published: { at } }
}

/** The settings of a test release. All durations differ, so that a test fails if the code confuses two of them. */
export const releaseSettings: ReleaseSettings = {
  title: 'Next',
  notes: '',
  nowMs: Date.parse('2030-01-01T00:00:00Z'),
  schedule: { strategy: { type: 'eager' }, bundles: [], hints: [] },
  deadline: 1000,
  deadlineSpread: 2000,
  probation: 3000,
  stable: 4000,
  retireAfter: 5000
}

/** Checks that peers would accept a draft, and returns the entry module for each source version, as in `2 new.mjs`. */
export function listUpgrades({ descriptor }: ReleaseDraft): string[] {
  expect(parseDescriptor(encodeDescriptor(descriptor))).toMatchObject({ verdict: 'accept' })
  return descriptor.classes.map(each => `${sourceVersionOf(each, descriptor.version)} ${each.entry}`)
}

/** Matches any string that contains this text. */
export const containing = (text: string): unknown => expect.stringContaining(text)

/**
 * Matches the error with which the planner asks the author to confirm something. Its message must contain the given text, and it must
 * suggest exactly these command-line options.
 */
export const confirmationError = (text: string, options: string) => ({
  message: containing(text),
  options: options.split(' ')
})
