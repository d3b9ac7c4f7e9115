import { classesAt, InstarError, type Program } from '@instar/core'
import type { ProgramSettings } from '../options/program.js'
import { badVersionsOf } from '../trust/roll-out.js'
import type { BuiltClass } from './build-class.js'
import type { BuiltProgram } from './build-program.js'
import { draftUpgrade, type Draft, type Knowledge, type ReleaseTerms } from './draft-upgrade.js'
import { programOf } from './program-folder.js'
import { lowestStartOf, type StartModule } from './superseding.js'

// Decides what `instar release` publishes. The result depends only on the arguments, which bring the functions that read code.

/** A module or a program's folder that the author has named. `from` is its version in `--from`. */
export type Source = { readonly entry: string; readonly from?: number | undefined } & (
  | { readonly readModule: () => Promise<BuiltClass> }
  | { readonly readFolder: (program: Program) => Promise<BuiltProgram> }
)

/** The author's choices for a release. */
export interface ReleaseChoices extends ReleaseTerms {
  readonly supersedes?: number | 'none' | undefined
  readonly program?: ProgramSettings
}

/** Drafts the next version. By default, it supersedes a failed or halted version. @throws InstarError BadInput */
export async function draftRelease(
  sources: readonly Source[],
  choices: ReleaseChoices,
  knowledge: Knowledge
): Promise<Draft> {
  const { log, status } = knowledge
  const { supersedes, program = {} } = choices
  const bad = supersedes === undefined ? badVersionsOf(log, status)[0] : undefined
  const lowest = lowestStartOf(log, supersedes === 'none' ? undefined : (supersedes ?? bad?.version))
  const modules: StartModule[] = []
  for (const source of sources) {
    const { entry, from } = source
    const start = from ?? lowest
    if (start < lowest || start > log.length)
      throw new InstarError(
        'BadInput',
        `No peer upgrades from version ${start}, because this release starts from ${lowest === log.length ? `version ${lowest}` : `the versions ${lowest} to ${log.length}`}: correct --from or --supersedes.`
      )
    if ('readFolder' in source) {
      const previous = await onlyProgram(knowledge, lowest, entry)
      const builtProgram = await source.readFolder(programOf(entry, program, previous.builtProgram?.program))
      const { built, facts } = previous
      modules.push({ built, facts, builtProgram, source: entry, hints: builtProgram.hints, from })
    } else if (from === undefined && Object.keys(program).length > 0)
      throw new InstarError(
        'BadInput',
        `Options such as --ready, --config and --migrate work only with a program's folder: set them in ${entry}.`
      )
    else modules.push({ ...(await source.readModule()), from })
  }
  const draft = await draftUpgrade({ ...choices, ...knowledge, modules, lowest })
  return bad === undefined ? draft : { ...draft, hints: [`${bad.cause}. This release supersedes it.`, ...draft.hints] }
}

function onlyProgram({ log, published }: Knowledge, version: number, folder: string): Promise<BuiltClass> {
  const [first, ...others] = [...classesAt(log, version).values()].filter(each => each.program !== undefined)
  if (first !== undefined && others.length === 0) return published.at(first.newClass, version)
  throw new InstarError(
    'BadInput',
    `${folder} is not a module, but the network has ${first === undefined ? 'no program' : 'several programs'}: name a module instead.`
  )
}
