import { defineClass, defineContract } from '@instar/simulator-runtime'
import { expect, it } from 'vitest'
import { VersionLifecycle } from '../../src/history/steps.js'

it.each([
  [1, true],
  [2, false]
])('rolls back only one version, as a peer does (upgrade by %i: %s)', (by, canRollBack) => {
  const patch = defineClass(defineContract('Empty', {}), Object)
  const life = new VersionLifecycle({ versions: [patch, patch, patch] })
  life.apply({ event: 'upgrade', by })
  expect(life.canApply({ event: 'rollBack' })).toBe(canRollBack)
})
