import type { ClassDefinition } from '../../definition/define-class.js'
import type { UpgradeDefinition } from '../../definition/define-upgrade.js'
import type { ReverseDefinition } from '../../definition/reverse.js'
import type { Mapping } from '../../definition/twin.js'

// These functions read the parts of a bundle's default export. Each throws a TypeError if the part is missing.

/** The default export of a bundle's module. */
export type Definition = ClassDefinition | UpgradeDefinition

/** Recognises a definition by its fields and not by `instanceof`, because each bundle contains its own copy of the authoring functions. */
export function toDefinition(exported: unknown): Definition {
  const definition = exported as { instar?: unknown; format?: unknown } | null | undefined
  const instar = definition?.instar
  if (instar !== 'class' && instar !== 'upgrade') {
    throw new TypeError('its default export is neither a class (defineClass) nor an upgrade (defineUpgrade)')
  }
  if (definition?.format !== 1)
    throw new TypeError(
      `it uses format ${String(definition?.format)} of the authoring functions, but this release supports only format 1`
    )
  return exported as Definition
}

/** Returns the class itself, or the class to which the upgrade leads. */
export function classOf(definition: Definition): ClassDefinition {
  return definition.instar === 'class' ? definition : definition.to
}

/** Returns the upgrade, and refuses a plain class. */
export function upgradeOf(definition: Definition): UpgradeDefinition {
  if (definition.instar !== 'upgrade') throw new TypeError('it defines a class, but an upgrade is needed')
  return definition
}

/** Returns the function that builds a twin's state. */
export function mappingOf(definition: Definition): Mapping {
  const { map, to } = upgradeOf(definition)
  if (to.directory !== undefined)
    throw new TypeError('the upgrade is a twin, but its new class keeps its state in files')
  if (typeof map !== 'function') throw new TypeError('the upgrade is a twin without a mapping function')
  return map
}

/** Returns the transform that converts a state back to the version before. */
export function reverseOf(definition: Definition): ReverseDefinition {
  const { reverse } = upgradeOf(definition)
  if (typeof reverse?.transform === 'function' || typeof reverse?.entries?.entries === 'function') return reverse
  throw new TypeError('the descriptor names a reverse transform, but the upgrade has none')
}
