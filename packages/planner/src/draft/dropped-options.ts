// A subclass inherits the methods of a class, but not the options of its `defineClass`. The module of a program inherits nothing either. A
// trial does not notice that a page, a hook or a protection has gone. So a release must repeat each of these options, or turn it off by name.

import type { ModuleMetadata } from '@instar/bundler'
import { classesAtVersion, InstarError, sourceVersionOf, type Program } from '@instar/formats'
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
  { name: 'initialize', effect: 'new peers start with an empty state', keep: () => '<the function>', off: 'false' },
  {
    name: 'onMembersChanged',
    effect: 'no method runs when the members change',
    keep: ({ options }) => `'${options?.['onMembersChanged']}'`,
    off: 'false'
  }
]

/** What happens at a peer whose program lacks each setting. `assertMigrationsOptionNotOmitted` guards the folder of steps. */
const guardedSettings = {
  privateNetwork: 'every port that the program opens is reachable past the peer',
  onUpgrade: 'the program starts on data that this command has not converted',
  afterRestore: 'the program starts on restored data that this command has not prepared',
  settled: 'the next upgrade interrupts work in progress',
  caughtUp: 'the next member goes down before this one has caught up'
} satisfies Partial<Record<keyof Program, string>>

type DroppedOption = Omit<GuardedOption, 'keep'> & { readonly code: string }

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
    if (upgrade.oldClass === undefined || descriptor.supersedes.includes(from)) continue
    const module = modules[i] as BuiltClass
    // The folder of a program inherits a published module, to which the author cannot add an option.
    const isInherited = upgrade.program !== undefined && earlier.has(upgrade.bundle)
    const before = isInherited ? undefined : await maybeLoadPublishedClass({ published }, upgrade.oldClass, from)
    const dropped = [
      ...(before === undefined ? [] : listDroppedOptions(module.facts, before.facts)),
      ...listDroppedSettings(module.facts, classesAtVersion(log, from).get(upgrade.oldClass)?.program)
    ]
    if (dropped.length > 0) throw createRefusal(module, dropped, `${upgrade.oldClass} has in version ${from}`)
  }
}

function listDroppedOptions({ options, turnedOff }: ModuleMetadata, before: ModuleMetadata): DroppedOption[] {
  return guardedOptions
    .filter(
      ({ name }) => before.options?.[name] !== undefined && options?.[name] === undefined && !turnedOff?.includes(name)
    )
    .map(({ keep, ...option }) => ({ ...option, code: keep(before) }))
}

/** Only a module has `program`. A folder or an image inherits these settings. */
function listDroppedSettings({ program, turnedOff }: ModuleMetadata, before: Program | undefined): DroppedOption[] {
  if (program === undefined || before === undefined) return []
  return (Object.keys(guardedSettings) as Array<keyof typeof guardedSettings>)
    .filter(name => Boolean(before[name]) && program[name] === undefined && !turnedOff?.includes(name))
    .map(name => ({ name, effect: guardedSettings[name], code: JSON.stringify(before[name]), off: 'false' }))
}

function createRefusal({ facts, source }: BuiltClass, dropped: readonly DroppedOption[], owner: string): InstarError {
  const define = facts.state === 'directory' ? 'defineProgram' : 'defineClass'
  const lines = [
    `${source} lacks ${dropped.length === 1 ? 'an option' : 'options'} that ${owner}. Add to its ${define}:`,
    ...dropped.flatMap(({ name, effect, code, off }) => [
      `  ${name}: ${code}`,
      `    Without it, ${effect}. If you want that, add ${name}: ${off} instead.`
    ])
  ]
  return new InstarError('BadInput', lines.join('\n'), { detail: { isListing: true } })
}

/** Returns the folder of assets as the file that defines the class names it. */
function toWrittenFolder({ folder, definedIn }: NonNullable<ModuleMetadata['assets']>): string {
  const base = definedIn.replace(/[^/]*$/, '')
  return folder.startsWith(base) ? folder.slice(base.length) : folder
}
