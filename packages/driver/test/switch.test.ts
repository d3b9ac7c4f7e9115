import { expect, it } from 'vitest'
import { isUpgradeAtFault } from '../src/state-rehearsal.js'
import { toDriverError } from '../src/switch.js'

const { signal } = new AbortController()
const failedRead = (code: string) => Object.assign(new Error(`${code}: read`), { code, syscall: 'read' })

it.for(['EIO', 'EMFILE', 'ENOSPC'])('blames no version if a system call of the peer fails with %s', code => {
  const error = toDriverError(failedRead(code), signal)
  expect(isUpgradeAtFault(error, signal)).toBe(false)
  expect(error.message).toContain(code)
})

it('blames the version for any other error', () => {
  expect(isUpgradeAtFault(toDriverError(failedRead('ENOEXEC'), signal), signal)).toBe(true)
})
