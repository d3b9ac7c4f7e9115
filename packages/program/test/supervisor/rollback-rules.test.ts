import { expect, it } from 'vitest'
import { shouldStopBeforeRollbackRetry } from '../../src/supervisor/rollback-rules.js'

it.for([
  ['ProcessNotStarted', true],
  ['HostFailed', true],
  ['HostStartTimeout', true],
  ['DiskFull', false],
  ['DatabaseFailed', false],
  ['Stopped', false]
] as const)('a rollback that fails with %s stops the bad release first: %s (R27)', ([code, stops]) => {
  expect(shouldStopBeforeRollbackRetry({ code, message: '' }, undefined)).toBe(stops)
})

it('a rollback stops the service only once for a failure that the stop does not mend (R27)', () => {
  const failure = (message: string) => ({ code: 'ProcessNotStarted', message }) as const
  const lasting = failure('no pasta in /tmp/ab1cd')
  expect(shouldStopBeforeRollbackRetry(failure('no pasta in /tmp/ef234gh'), lasting)).toBe(false)
  expect(shouldStopBeforeRollbackRetry(failure('no thread in /tmp/ab1cd'), lasting)).toBe(true)
})
