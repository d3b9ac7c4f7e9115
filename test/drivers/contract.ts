import { cpSync, mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan } from '@instar/core'
import { dataPaths } from '@instar/disk'
import { descendantsOf } from '@instar/sandbox'
import { expect, onTestFinished } from 'vitest'
import { plansOf, type subjects, type Driven } from './subjects.js'

/** The answers of both versions while the count is 7. */
export const seven = { 1: [7, 1], 2: [700, 2] } as Record<number, unknown>

/** Switches to each plan in turn, and asserts that each switch succeeds. */
export async function reach({ driver }: Driven, ...steps: HostPlan[]): Promise<void> {
  for (const plan of steps)
    expect(await driver.switchTo(plan)).toMatchObject({ meta: { current: plan.object.version }, ok: true })
}

/** Returns the plans of a subject, and functions that start its driver: `start` without a version, and `atSeven` with the count 7. */
export function setUp(subject: (typeof subjects)[number]) {
  const plans = plansOf(subject)

  function start(copyOf?: string) {
    const folder = mkdtempSync(join(tmpdir(), 'instar-driver-'))
    if (copyOf !== undefined) cpSync(copyOf, folder, { recursive: true })
    const others = descendantsOf(process.pid)
    const processes = (): number[] => descendantsOf(process.pid).filter(pid => !others.includes(pid))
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
    await reach(service, plans.first)
    await service.add(7)
    await reach(service, ...steps)
    return service
  }

  return { plans, start, atSeven }
}
