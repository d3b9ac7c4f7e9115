import { expect, it } from 'vitest'
import { appendVersion, findSameContract } from '../src/index.js'
import { classUpgrade, repair, versions } from './descriptors.js'

/** Version 2 is a patch of version 1, and version 3 changes the contract. */
const log = versions(3, version => ({ classes: [classUpgrade(version, { compatible: version === 2 })] }))
const at = (version: number) => ({ className: `Counter${version}`, version })

it('finds the version before a patch, and the patch', () => {
  expect(findSameContract(log, at(2), [1, 1])).toEqual(at(1))
  expect(findSameContract(log, at(1), [2, 3])).toEqual(at(2))
})

it('finds the last contract with a former name, for new code that still uses this name', () => {
  expect(findSameContract(log, { className: 'Counter1', version: 3 }, [1, 3])).toEqual(at(2))
  expect(findSameContract(log, { className: 'Counter1', version: 3 }, [3, 3])).toBeUndefined()
})

it('finds no version with another contract, and none for an unknown call', () => {
  expect(findSameContract(log, at(3), [1, 2])).toBeUndefined()
  expect(findSameContract(log, at(9), [1, 9])).toBeUndefined()
  expect(findSameContract(log, { className: 'Unknown', version: 2 }, [1, 3])).toBeUndefined()
})

it('finds a repair only if it keeps the contract of the superseded version', () => {
  const repaired = (keeps: boolean) =>
    appendVersion(
      log,
      repair(log, 1, from => ({ compatible: keeps && from === 3 }))
    )
  expect(findSameContract(repaired(true), at(3), [1, 4])).toEqual(at(4))
  expect(findSameContract(repaired(false), at(3), [1, 4])).toBeUndefined()
})

it('finds the second repair if both repairs keep the contract', () => {
  const keeping = (from: number) => ({ compatible: from >= 3 })
  const once = appendVersion(log, repair(log, 1, keeping))
  const twice = appendVersion(once, repair(once, 2, keeping))
  expect(findSameContract(twice, at(3), [1, 5])).toEqual(at(5))
})
