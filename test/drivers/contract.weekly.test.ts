// The contract of `Driver`, with a fault at each stage of a switch.

import { cpSync, mkdtempSync, readdirSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { switchStages, type SwitchStage } from '@instar/formats'
import { describe, expect, it, onTestFinished } from 'vitest'
import { driversUnderTest } from './subjects.js'
import { resultsAtCountSeven, setUpDriverTest, switchThroughPlans } from './contract.js'

describe.for(driversUnderTest)('the driver of $name', subject => {
  const { plans, start, atSeven } = setUpDriverTest(subject)

  it.for(['cancelled', 'hit by a kill of its processes'])(
    'has one whole version if it is %s at any stage',
    async fault => {
      const service = await atSeven()
      const { driver } = service
      for (const at of switchStages) {
        const cancel = new AbortController()
        const strike = fault === 'cancelled' ? () => cancel.abort() : service.kill
        const onStage = (stage: SwitchStage): void => (stage === at ? strike() : undefined)
        const result = await driver.switchTo(plans.upgrade, { signal: cancel.signal, onStage })
        const version = result.meta?.current ?? (result.ok ? 2 : (result.stateVersion ?? 1))
        if (fault === 'cancelled') expect(result.ok || result.restored, at).toBe(true)
        else await driver.stopService('the test restarts the service')
        if (!driver.serving) await switchThroughPlans(service, version === 1 ? plans.first : plans.upgrade)
        expect(await service.add(0), at).toEqual(resultsAtCountSeven[version])
        if (version === 2) await switchThroughPlans(service, plans.toCopy)
      }
    }
  )

  it.for(['upgrade', 'toCopy', 'reverse'] as const)(
    'finishes the plan %s after a crash of the peer at any stage',
    async name => {
      const service = await (name === 'upgrade' ? atSeven() : atSeven(plans.upgrade))
      // A copy of the files is what a kill at that moment leaves behind.
      const crashes = mkdtempSync(join(tmpdir(), 'instar-crashes-'))
      onTestFinished(() => rm(crashes, { recursive: true }))
      const onStage = (stage: SwitchStage): void => {
        for (const folder of ['state', 'volumes'].filter(each => readdirSync(service.folder).includes(each)))
          cpSync(join(service.folder, folder), join(crashes, stage, folder), { recursive: true })
      }
      await service.driver.switchTo(plans[name], { onStage })
      await service.driver.stop()
      expect(readdirSync(crashes)).toEqual(expect.arrayContaining(['holding', 'opened', 'activated']))
      for (const stage of readdirSync(crashes)) {
        const again = start(join(crashes, stage))
        await switchThroughPlans(again, plans[name])
        expect(await again.add(0), stage).toEqual(resultsAtCountSeven[plans[name].object.version])
        await again.driver.stop()
      }
    }
  )
})
