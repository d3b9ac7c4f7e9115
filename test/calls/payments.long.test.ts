import { describe, test } from 'vitest'
import { expectRunsOnce, useBranches } from './payments.js'

useBranches()

describe('a call that a command sends after its commit', () => {
  test('runs once if the sending host is killed between commit and answer', () =>
    expectRunsOnce('kill-host:after:command:1'))
})
