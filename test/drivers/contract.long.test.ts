// The contract of `Driver`. Both drivers run the same tests, inside the test's process and without a peer.

import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { switchStages, type HostPlan, type SwitchStage } from '@instar/formats'
import { TableVerifier } from '@instar/disk/level'
import { loadStateVersion } from '@instar/driver'
import { listSetAsideData } from '@instar/simulator-runtime/peer'
import { dataFolderOf } from '@instar/driver/files'
import { describe, expect, it } from 'vitest'
import { driversUnderTest } from './subjects.js'
import { resultsAtCountSeven, setUpDriverTest, switchThroughPlans } from './contract.js'

const { signal } = new AbortController()

/** Whether a process has not exited yet. A child of this process stays a zombie until the event loop runs. */
function isRunning(pid: number): boolean {
  return /^[^Z]/.test(spawnSync('ps', ['-o', 'stat=', '-p', `${pid}`], { encoding: 'utf8' }).stdout.trim())
}

describe.for(driversUnderTest)('the driver of $name', subject => {
  const { plans, start, atSeven } = setUpDriverTest(subject)

  it('upgrades under calls, reports each stage, loses no write, and leaves no process', async () => {
    const service = await atSeven()
    const stages = new Set<SwitchStage>()
    let held: Promise<unknown> | undefined
    const onStage = (stage: SwitchStage): void => {
      stages.add(stage)
      if (stage === 'opened') held = service.add(1)
    }
    expect(await service.driver.switchTo(plans.upgrade, { onStage })).toMatchObject({ ok: true })
    expect([[...stages], await held]).toEqual([switchStages, [701, 2]])
    await service.driver.stop()
    expect([service.processes(), service.exits]).toEqual([[], []])
    expect(await loadStateVersion(service.paths.state, new TableVerifier())).toMatchObject({ version: 2 })
  })

  it('goes on with the old version and its data if the conversion fails', async () => {
    const { driver, add } = await atSeven()
    const failed = { ok: false, restored: true, error: { code: 'TransformFailed', detail: { step: 2 } } }
    expect(await driver.switchTo(plans.broken)).toMatchObject(failed)
    expect(await add(0)).toEqual(resultsAtCountSeven[1])
  })

  if (subject.name === 'programs')
    it('sets the data of each version aside if an upgrade through two versions fails (R24)', async () => {
      const { driver, add, paths } = await atSeven()
      const steps = [...plans.upgrade.steps, { ...plans.broken.steps[0]!, from: 2, to: 3 }]
      await driver.switchTo({ ...plans.broken, object: { ...plans.broken.object, version: 3 }, steps })
      await driver.keepStates('all')
      const files = [paths.state, join(paths.volumes, 'copy')]
        .flatMap(listSetAsideData)
        .map(({ path }) => join(path, 'n'))
      const counts = await Promise.all(files.map(async file => Number(await readFile(file, 'utf8'))))
      expect([await add(0), counts]).toEqual([resultsAtCountSeven[1], [700, 70_000, 700, 70_000]])
    })

  it('keeps the old state after the commit, until it may go', async () => {
    const service = await atSeven(plans.upgrade)
    const before = service.processes()
    await switchThroughPlans(service, plans.commit)
    expect(before).toEqual(expect.arrayContaining(service.processes()))
    expect(await service.driver.keepStates('all')).toMatchObject([{ version: 1 }])
    expect(await service.driver.keepStates([])).toEqual([])
    expect(await service.driver.switchTo(plans.toCopy)).toMatchObject({ ok: false, restored: true })
    expect(await service.add(0)).toEqual(resultsAtCountSeven[2])
  })

  it.for([
    ['toCopy', 7],
    ['reverse', 8]
  ] as const)('rolls back with the plan %s, and sets the data of the trial aside', async ([plan, count]) => {
    const service = await atSeven(plans.upgrade)
    await service.add(100)
    await switchThroughPlans(service, plans[plan])
    expect(await service.add(0)).toEqual([count, 1])
    await service.driver.keepStates('all')
    await expect.poll(() => listSetAsideData(service.paths.state)).toMatchObject([{ version: 2, isComplete: true }])
  })

  it('rehearses without a trace, and answers probes', async () => {
    const { driver, add, paths } = await atSeven()
    await driver.rehearse([plans.first, plans.upgrade], signal)
    const rehearsed = await driver.rehearseState({ plan: plans.upgrade, signal, onProgress: () => undefined })
    expect(rehearsed).toMatchObject({ ok: true, report: { stateVersion: 1 } })
    expect([await add(0), readdirSync(paths.scratch)]).toEqual([resultsAtCountSeven[1], []])
    const probe = { effect: 'probe', id: 0, version: 1, revision: 1, className: 'Counter', args: '[]' } as const
    expect(await driver.probe({ ...probe, method: subject.probe, timeoutMs: 60_000 }, signal)).toMatchObject({
      ok: true
    })
  })

  it('closes the state for a backup, and serves again even if the backup fails', async () => {
    const { driver, add, paths } = await atSeven()
    const { result } = await driver.whileClosed(() => loadStateVersion(paths.state, new TableVerifier()))
    expect(result).toMatchObject({ version: 1 })
    await expect(driver.whileClosed(() => Promise.reject(new Error('no room')))).rejects.toThrow('no room')
    expect(await add(0)).toEqual(resultsAtCountSeven[1])
  })

  it('reports a crash during a switch once, although the switch replaces the process', async () => {
    const service = await atSeven()
    const serving = service.processes()
    // A class's host crashes while it finishes its calls. A program crashes while the peer prepares the upgrade.
    const crashesAt: SwitchStage = subject.name === 'classes' ? 'holding' : 'spawned'
    const onStage = (stage: SwitchStage): void => {
      if (stage !== crashesAt) return
      for (const pid of serving) process.kill(pid, 'SIGABRT')
      while (serving.some(isRunning));
    }
    expect(await service.driver.switchTo(plans.broken, { onStage })).toMatchObject({ ok: false, restored: true })
    await expect
      .poll(() => service.exits, { timeout: 30_000 })
      .toMatchObject([{ plan: { object: { version: 1 } }, crash: {}, isReplaced: true }])
    expect(await service.add(0)).toEqual(resultsAtCountSeven[1])
  })

  it('reports an exit and an ordered stop once each, and starts again', async () => {
    const service = await atSeven()
    const { driver, exits } = service
    service.kill()
    await expect
      .poll(() => exits, { timeout: 30_000 })
      .toMatchObject([{ cause: expect.stringContaining('SIGKILL') as string }])
    expect(driver.serving).toBe(false)
    await switchThroughPlans(service, plans.first)
    await driver.stopService('the disk is gone')
    expect([exits.slice(1), service.processes()]).toEqual([[{ plan: plans.first, cause: 'the disk is gone' }], []])
    await switchThroughPlans(service, plans.first)
    expect(await service.add(0)).toEqual(resultsAtCountSeven[1])
  })

  if (subject.name === 'programs')
    it('runs `onUpgrade` of a replicated program on new data and at an upgrade, but at no restart or rollback', async () => {
      const service = start()
      const replicated = (plan: HostPlan): HostPlan => {
        const { migrate: _migrate, reverse: _reverse, ...others } = plan.object.program!
        const onUpgrade = ['sh', '-c', `printf ${plan.object.version} >> {data}/ran`]
        const program = { ...others, replicated: true, onUpgrade }
        const steps = plan.steps.map(step => ({ ...step, program, transform: 'none' as const }))
        return { ...plan, object: { ...plan.object, program }, steps }
      }
      const upgrade: HostPlan = { ...plans.upgrade, rollback: { by: 'exact', object: replicated(plans.first).object } }
      for (const plan of [plans.first, upgrade, { ...plans.toCopy, rollBack: 'exact' as const }].map(replicated)) {
        await switchThroughPlans(service, plan)
        await service.driver.stopService('the test restarts the program')
        await switchThroughPlans(service, plan)
      }
      expect(await readFile(join(dataFolderOf(service.paths.state), 'ran'), 'utf8')).toBe('12')
    })
})
