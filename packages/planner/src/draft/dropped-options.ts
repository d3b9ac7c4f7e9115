// A subclass inherits the methods of a class, but not the options of its `defineClass`. A trial does not notice that a page or a hook has
// gone. So a release must repeat each of these options, or turn it off by name.

import type { ModuleMetadata } from '@instar/bundler'
import { InstarError, sourceVersionOf } from '@instar/formats'
import type { ReleaseDraft } from './draft-upgrade.js'
import { maybeLoadPublishedClass, type BuiltClass, type PlannerContext } from './inputs.js'

interface GuardedOption {
  readonly name: string
  /** What happens at a peer whose class lacks the option. */
  readonly effect: string
  /** Returns the code that gives the option the value that it has in a published class. */
  readonly keep: (published: ModuleMetadata) => string
  readonly off: string
}

const guardedOptions: readonly GuardedOption[] = [
  {
    name: 'assets',
    effect: 'peers stop serving the web page',
    keep: ({ assets }) => `'./${assets === undefined ? '<folder>' : toWrittenFolder(assets)}'`,
    off: 'false'
  },
  { name: 'headers', effect: 'each call that reads or sets a header fails', keep: () => 'true', off: 'false' },
  {
    name: 'calls',
    effect: 'calls to other contracts fail',
    keep: ({ options }) => `[<contract of ${options?.['calls']}>]`,
    off: '[]'
  },
  {
    name: 'onMembersChanged',
    effect: 'no method runs when the members change',
    keep: ({ options }) => `'${options?.['onMembersChanged']}'`,
    off: 'false'
  }
]

/**
 * Refuses a release whose class lacks an option of the class that it replaces, unless the new class turns that option off by name. A repair
 * need not keep an option that only a superseded version has.
 *
 * @throws InstarError BadInput
 */
export async function assertNoDroppedOptions(
  { descriptor, log, modules }: ReleaseDraft,
  published: PlannerContext['published']
): Promise<void> {
  const earlier = new Set(log.slice(0, -1).flatMap(each => each.descriptor.classes.map(({ bundle }) => bundle)))
  for (const [i, upgrade] of descriptor.classes.entries()) {
    const from = sourceVersionOf(upgrade, descriptor.version)
    // The folder of a program inherits a published module, to which the author cannot add an option.
    const isInherited = upgrade.program !== undefined && earlier.has(upgrade.bundle)
    if (upgrade.oldClass === undefined || isInherited || descriptor.supersedes.includes(from)) continue
    const before = await maybeLoadPublishedClass({ published }, upgrade.oldClass, from)
    if (before !== undefined) assertOptionsKept(modules[i] as BuiltClass, before.facts, from)
  }
}

function assertOptionsKept({ facts, source }: BuiltClass, before: ModuleMetadata, from: number): void {
  const dropped = guardedOptions.filter(
    ({ name }) =>
      before.options?.[name] !== undefined && facts.options?.[name] === undefined && !facts.turnedOff?.includes(name)
  )
  if (dropped.length === 0) return
  const define = facts.state === 'directory' ? 'defineProgram' : 'defineClass'
  const lines = [
    `${source} lacks ${dropped.length === 1 ? 'an option' : 'options'} that ${before.newClass} has in version ${from}. Add to its ${define}:`,
    ...dropped.flatMap(({ name, effect, keep, off }) => [
      `  ${name}: ${keep(before)}`,
      `    Without it, ${effect}. If you want that, add ${name}: ${off} instead.`
    ])
  ]
  throw new InstarError('BadInput', lines.join('\n'), { detail: { isListing: true } })
}

/** Returns the folder of assets as the file that defines the class names it. */
function toWrittenFolder({ folder, definedIn }: NonNullable<ModuleMetadata['assets']>): string {
  const base = definedIn.replace(/[^/]*$/, '')
  return folder.startsWith(base) ? folder.slice(base.length) : folder
}
