import { describe, expect, it } from 'vitest'
import {
  appendVersion,
  classAtVersion,
  computeChainId,
  findClassLineage,
  findClassUpgrade,
  listUpgradePathToVersion,
  validateDescriptorHistory,
  versionEntryOf,
  type VersionLog
} from '../src/index.js'
import { InvariantViolation } from '../src/errors.js'
import { classUpgrade, createVersionLog, descriptor, network, repairDescriptor } from './descriptors.js'

/**
 * Creates a log of five versions. Version 2 changes the contract of a class, and version 3 changes only its code. Version 4 adds another
 * class. Version 5 changes the contract of the first class again.
 */
function mixedLog(): VersionLog {
  return createVersionLog(5, version => {
    if (version === 3)
      return { classes: [{ ...classUpgrade(3), newClass: 'Counter2', oldClass: 'Counter2', compatible: true }] }
    if (version === 4) return { classes: [{ ...classUpgrade(1), newClass: 'Queue' }] }
    if (version === 5) return { classes: [{ ...classUpgrade(5), oldClass: 'Counter2', newClass: 'Counter5' }] }
    return {}
  })
}

describe('chain ids', () => {
  it('depend on every earlier version (§6)', () => {
    const log = createVersionLog(3)
    const other = appendVersion(appendVersion(log.slice(0, 1), descriptor(log.slice(0, 1), { title: 'another' })), {
      ...descriptor(log.slice(0, 2)),
      previous: computeChainId(
        log[0]!.chainId,
        2,
        appendVersion(log.slice(0, 1), descriptor(log.slice(0, 1), { title: 'another' }))[1]!.descriptorHash
      )
    })
    expect(new Set([...log, ...other.slice(1)].map(entry => entry.chainId)).size).toBe(5)
    expect(computeChainId(network, 1, log[0]!.descriptorHash)).toBe(log[0]!.chainId)
  })

  it('do not accept a descriptor that follows another chain, or leaves a gap', () => {
    const log = createVersionLog(1)
    expect(() => appendVersion(log, { ...descriptor(log), previous: network })).toThrow(InvariantViolation)
    expect(() => appendVersion([], descriptor(log))).toThrow(InvariantViolation)
  })
})

describe('class revisions', () => {
  const log = mixedLog()
  const lineage = findClassLineage(log, 'Counter1')!

  it('change with the contract, not with the code or the version number (§6)', () => {
    const at = [1, 2, 3, 4, 5].map(version => classAtVersion(log, lineage, version))
    expect(at.map(each => each.revision)).toEqual([1, 2, 2, 2, 5])
    expect(at.map(each => each.codeVersion)).toEqual([1, 2, 3, 3, 5])
    expect(at.map(each => each.className)).toEqual(['Counter1', 'Counter2', 'Counter2', 'Counter2', 'Counter5'])
  })

  it('belong to the same class under each name that it has had', () => {
    for (const name of ['Counter1', 'Counter2', 'Counter5']) expect(findClassLineage(log, name)).toEqual(lineage)
    expect(findClassLineage(log, 'Queue')).toEqual({ since: 4, className: 'Queue' })
    expect(findClassLineage(log, 'Queue', 3)).toBeUndefined()
    expect(findClassLineage(log, 'Stack')).toBeUndefined()
  })

  it('stay the same in versions that do not change the class', () => {
    expect([1, 2, 3, 4, 5].map(version => findClassUpgrade(log, lineage, version) !== undefined)).toEqual([
      true,
      true,
      true,
      false,
      true
    ])
    expect(versionEntryOf(log, 4).descriptor.title).toBe('version 4')
  })
})

describe('the upgrade path to a version that supersedes others (§4)', () => {
  const log = appendVersion(createVersionLog(4), repairDescriptor(createVersionLog(4), 2))
  const lineage = findClassLineage(log, 'Counter1')!

  it('skips the superseded versions, unless the peer has run them', () => {
    expect(listUpgradePathToVersion(log, lineage, 5)).toEqual([1, 2, 5])
    expect(listUpgradePathToVersion(log, { ...lineage, ran: [3] }, 5)).toEqual([1, 2, 3, 5])
    expect(listUpgradePathToVersion(log, { ...lineage, ran: [3, 4] }, 5)).toEqual([1, 2, 3, 4, 5])
    expect([2, 3, 4].map(from => findClassUpgrade(log, { ...lineage, ran: [from] }, 5)?.oldClass)).toEqual([
      'Counter2',
      'Counter3',
      'Counter4'
    ])
  })

  it('to a superseded version is unchanged', () => {
    expect(listUpgradePathToVersion(log, lineage, 4)).toEqual([1, 2, 3, 4])
    expect(classAtVersion(log, lineage, 4).className).toBe('Counter4')
  })

  it('belongs to the same class under each name that it has had', () => {
    for (const name of ['Counter2', 'Counter3', 'Counter4', 'Counter5'])
      expect(findClassLineage(log, name)).toEqual(lineage)
  })

  it('starts without an old class if only a superseded version had introduced the class', () => {
    const brought = createVersionLog(2, version =>
      version === 2 ? { classes: [{ ...classUpgrade(1), newClass: 'Queue' }] } : {}
    )
    const classes = [
      { ...classUpgrade(3), oldClass: 'Queue', newClass: 'Deque' },
      { ...classUpgrade(1), newClass: 'Deque', from: 1 }
    ]
    const repaired = appendVersion(brought, descriptor(brought, { supersedes: [2], classes }))
    const queue = findClassLineage(repaired, 'Deque')!
    expect(queue).toEqual({ since: 2, className: 'Queue' })
    expect(findClassUpgrade(repaired, queue, 3)?.oldClass).toBeUndefined()
    expect(findClassUpgrade(repaired, { ...queue, ran: [2] }, 3)?.oldClass).toBe('Queue')
  })
})

describe('the check of a version that supersedes others', () => {
  it('refuses a descriptor without a class upgrade from the version before the superseded ones', () => {
    const log = appendVersion(createVersionLog(2), repairDescriptor(createVersionLog(2), 1))
    expect(validateDescriptorHistory(log, repairDescriptor(log, 1))).toContain('version 3 supersedes version 2')
    expect(validateDescriptorHistory(log, repairDescriptor(log, 2))).toBeUndefined()
  })

  it('refuses a descriptor that lacks the class upgrade of one class', () => {
    const both = (version: number) =>
      version < 3 ? { classes: [classUpgrade(version), { ...classUpgrade(version), ...queue(version) }] } : {}
    const queue = (version: number) => ({
      ...(version === 1 ? {} : { oldClass: `Queue${version - 1}` }),
      newClass: `Queue${version}`
    })
    const log = createVersionLog(2, both)
    const one = repairDescriptor(log, 1)
    expect(validateDescriptorHistory(log, one)).toContain('no class upgrade starts from Queue2 at version 2')
    const queues = one.classes.map((each, i) => ({ ...each, oldClass: `Queue${2 - i}`, newClass: 'Queue3' }))
    expect(validateDescriptorHistory(log, { ...one, classes: [...one.classes, ...queues] })).toBeUndefined()
  })
})
