import { cpSync, mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan } from '@instar/formats'
import { dataPaths } from '@instar/disk'
import { listDescendantPids } from '@instar/sandbox'
import { expect, onTestFinished } from 'vitest'
import { createHostPlans, type DriverHarness, type driversUnderTest } from './subjects.js'

/** The expected `[count, version]` result of each version when the count is 7. Version 2 counts in hundredths. */
export const resultsAtCountSeven = { 1: [7, 1], 2: [700, 2] } as Record<number, unknown>

/** Switches the driver to each plan in order, and asserts that each switch succeeds. */
export async function switchThroughPlans({ driver }: DriverHarness, ...steps: HostPlan[]): Promise<void> {
  for (const plan of steps)
    expect(await driver.switchTo(plan)).toMatchObject({ meta: { current: plan.object.version }, ok: true })
}

/**
 * Returns the host plans for a driver under test, and two functions that create the driver. After `start`, it runs no version yet. After
 * `atSeven`, it runs the counter with the count 7.
 */
export function setUpDriverTest(subject: (typeof driversUnderTest)[number]) {
  const plans = createHostPlans(subject)

  function start(copyOf?: string) {
    const folder = mkdtempSync(join(tmpdir(), 'instar-driver-'))
    if (copyOf !== undefined) cpSync(copyOf, folder, { recursive: true })
    const others = listDescendantPids(process.pid)
    const processes = (): number[] => listDescendantPids(process.pid).filter(pid => !others.includes(pid))
    const kill = (): void => {
      for (const pid of processes())
        try {
          process.kill(pid, 'SIGKILL')
        } catch {
          // The process has ended after it was listed.
        }
    }
    const driven = subject.start(folder)
    onTestFinished(() => driven.driver.stop().then(() => rm(folder, { recursive: true })))
    return { ...driven, folder, paths: dataPaths(folder), processes, kill }
  }

  async function atSeven(...steps: HostPlan[]) {
    const service = start()
    await switchThroughPlans(service, plans.first)
    await service.add(7)
    await switchThroughPlans(service, ...steps)
    return service
  }

  return { plans, start, atSeven }
}
