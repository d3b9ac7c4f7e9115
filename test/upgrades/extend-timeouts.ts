import { onTestFinished, vi } from 'vitest'

/**
 * Makes the timeouts of commands in this process ten times as long, until the test ends or calls the returned function.
 * A test needs that if it expects a verdict from the check of a release. That check gives up after ten seconds, which is too soon for a
 * machine that runs several test files.
 */
export function extendTimeouts(): () => void {
  const timeout = AbortSignal.timeout.bind(AbortSignal)
  const spy = vi.spyOn(AbortSignal, 'timeout').mockImplementation(ms => timeout(10 * ms))
  const restore = (): void => spy.mockRestore()
  onTestFinished(restore)
  return restore
}
