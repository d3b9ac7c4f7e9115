import { appendVersion, sha256Hex, type ClassUpgrade, type Descriptor, type VersionLog } from '../src/index.js'

/** The id of the network in the core's tests. This network has one class, `Counter`, whose contract changes with each version. */
export const network = sha256Hex('test network')

const distantDeadline = '2100-01-01T00:00:00.000Z'

export function classUpgrade(version: number, over: Partial<ClassUpgrade> = {}): ClassUpgrade {
  return {
    ...(version === 1 ? {} : { oldClass: `Counter${version - 1}` }),
    newClass: `Counter${version}`,
    bundle: sha256Hex(`bundle ${version}`),
    entry: 'index.js',
    compatible: false,
    ...(version === 1 ? {} : { future: 'direct', past: 'direct' }),
    transform: version === 1 ? 'none' : 'whole',
    state: 'managed',
    durability: 'os',
    back: 'none',
    schedule: { strategy: { type: 'eager' }, deadline: distantDeadline, deadlineSpreadMs: 0 },
    probationMs: 100,
    stableMs: 1000,
    retirement: { quietMs: 5000 },
    ...over
  }
}

/** Creates a twin upgrade (§8). */
export function twinUpgrade(version: number, over: Partial<ClassUpgrade> = {}): ClassUpgrade {
  const twin: Partial<ClassUpgrade> = { future: 'twin', past: 'twin', transform: 'mapping', back: 'exact' }
  return classUpgrade(version, version === 1 ? over : { ...twin, ...over })
}

export function descriptor(log: VersionLog, over: Partial<Descriptor> = {}): Descriptor {
  const version = log.length + 1
  return {
    format: 1,
    network,
    version,
    previous: log.at(-1)?.chainId ?? network,
    title: `version ${version}`,
    notes: '',
    createdAt: '2026-01-01T00:00:00.000Z',
    runtime: '>=0.0.0',
    supersedes: [],
    classes: [classUpgrade(version)],
    ...over
  }
}

export function createVersionLog(
  count: number,
  shape: (version: number) => Partial<Descriptor> = () => ({})
): VersionLog {
  let log: VersionLog = []
  for (let version = 1; version <= count; version++) log = appendVersion(log, descriptor(log, shape(version)))
  return log
}

/**
 * Creates the next version, which supersedes the last `count` versions. It has a separate upgrade for each version that a peer can run
 * (§4).
 */
export function repairDescriptor(
  log: VersionLog,
  count: number,
  over: (from: number) => Partial<ClassUpgrade> = () => ({})
): Descriptor {
  const version = log.length + 1
  const starts = Array.from({ length: count + 1 }, (_, i) => version - 1 - i)
  return descriptor(log, {
    supersedes: starts.slice(0, count),
    classes: starts.map(from =>
      classUpgrade(version, {
        oldClass: `Counter${from}`,
        bundle: sha256Hex(`bundle ${version} from ${from}`),
        ...(from === version - 1 ? {} : { from }),
        ...over(from)
      })
    )
  })
}

/** The fields that turn a class upgrade into a patch of version 1's class. */
export const asPatch: Partial<ClassUpgrade> = {
  oldClass: 'Counter1',
  newClass: 'Counter1',
  compatible: true,
  future: undefined,
  past: undefined,
  transform: 'none',
  back: 'exact'
}

/** The fields that turn a class upgrade into an extension of version 1's class. */
export const asExtension: Partial<ClassUpgrade> = {
  ...asPatch,
  compatible: false,
  adds: 'the method has',
  future: 'direct',
  past: 'direct'
}

/** Creates the class `Gateway` in version 1, or else a patch of it. It calls the contract that `Counter` has at version `called`. */
export function gatewayUpgrade(version: number, called: number): ClassUpgrade {
  return classUpgrade(version, {
    ...(version > 1 && { ...asPatch, oldClass: 'Gateway' }),
    newClass: 'Gateway',
    bundle: sha256Hex(`gateway ${version}`),
    calls: [{ className: `Counter${called}`, version: called }]
  })
}

/** Creates a log with one version for each list of class upgrades. A version supersedes all earlier versions above the lowest `from` in its list. */
export function createLogOfUpgrades(...all: ReadonlyArray<readonly ClassUpgrade[]>): VersionLog {
  return createVersionLog(all.length, version => {
    const classes = all[version - 1]!
    const count = version - 1 - Math.min(...classes.map(each => each.from ?? version - 1))
    return { classes, supersedes: Array.from({ length: count }, (_, i) => version - 1 - i) }
  })
}

/** Creates a patch of `Counter2`. */
export function patchOfCounter2(version: number, over: Partial<ClassUpgrade> = {}): ClassUpgrade {
  return classUpgrade(version, { ...asPatch, oldClass: 'Counter2', newClass: 'Counter2', ...over })
}
