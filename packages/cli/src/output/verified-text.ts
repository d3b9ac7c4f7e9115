import { relative } from 'node:path'
import type { SourceDifference } from '@instar/bundler'
import type { VerifiedFunction } from '../authoring/schedule-code.js'
import type { VerifiedClass } from '../authoring/verify-bundles.js'
import type { VerifiedProgram } from '../authoring/verify-programs.js'
import type { Output } from '../io.js'

/** Says for each class and scheduling function whether its bundle matches the source. If one differs, the text also lists common causes. */
export function verifiedText(
  classes: readonly VerifiedClass[],
  functions: readonly VerifiedFunction[],
  cwd: string,
  output: Output
): readonly string[] {
  const lines = [
    ...classes.flatMap(each => classLines(each, cwd, output)),
    ...functions.flatMap(each => functionLines(each, cwd, output))
  ]
  return [...classes, ...functions].some(each => each.difference !== undefined) ? [...lines, '', causes] : lines
}

const changedShownMax = 10

/** Says for each platform of a program whether its bundle matches one of the reviewer's folders. */
export function verifiedProgramsText(
  programs: readonly VerifiedProgram[],
  cwd: string,
  output: Output
): readonly string[] {
  if (programs.length === 0) return []
  const lines = programs.flatMap(({ newClass, platform, bundle, same, folder, changed = [] }) => {
    const name = `Files of ${newClass} (${platform}), bundle ${bundle.slice(0, 16)}`
    if (folder === undefined) return output.style('yellow', `${name}: NOT compared. Name their folder with --files.`)
    if (same) return `${name}: match ${relative(cwd, folder)}.`
    return [
      output.style('yellow', `${name}: do NOT match ${relative(cwd, folder)}.`),
      ...changed.slice(0, changedShownMax).map(path => `  differs   ${path}`),
      ...(changed.length > changedShownMax ? [`  and ${changed.length - changedShownMax} more`] : [])
    ]
  })
  return [
    ...lines,
    'Peers run the commands in the proposal, not those in the source. Read them with instar proposal show.'
  ]
}

const causes =
  'Common causes: you have another revision of the source, or another release of Instar or of a dependency than the author. To install the releases of the lockfile, run npm ci --ignore-scripts.'

function classLines(each: VerifiedClass, cwd: string, output: Output): readonly string[] {
  const { newClass, bundle, same, renamed, difference } = each
  const say = (text: string): string => `${newClass}, bundle ${bundle.slice(0, 16)}: ${text}`
  const warn = (text: string): string => output.style('yellow', say(text))
  if (each.module === undefined) return [warn('NOT compared, because none of the given modules belongs to this class.')]
  const module = relative(cwd, each.module)
  if (same) return [say(`matches ${module}.`)]
  if (renamed !== undefined)
    return [warn(`the code matches ${module}, but the file name differs: rename the module to ${renamed}.`)]
  if (difference === undefined)
    return [
      warn(`does NOT match ${module}. The published code is not on this machine, so the difference cannot be shown.`)
    ]
  return [warn(`does NOT match ${module}.`), ...differenceLines(difference)]
}

function functionLines(each: VerifiedFunction, cwd: string, output: Output): readonly string[] {
  const { entry, bundle, same, module, difference } = each
  const name = `Scheduling function ${entry}, bundle ${bundle.slice(0, 16)}`
  if (module === undefined)
    return [output.style('yellow', `${name}: NOT compared. Add its source file to the modules.`)]
  if (same) return [`${name}: matches ${relative(cwd, module)}.`]
  const warning = output.style('yellow', `${name}: does NOT match ${relative(cwd, module)}.`)
  if (difference === undefined) return [warning]
  const first = { ...difference, at: `${entry}:${difference.line}` }
  return [warning, ...differenceLines({ modules: [], packages: [], first })]
}

function differenceLines({ modules, packages, first }: SourceDifference): readonly string[] {
  return [
    ...(modules.length === 0 ? [] : [`  changed modules    ${modules.join(', ')}`]),
    ...(packages.length === 0 ? [] : [`  changed packages   ${packages.join(', ')} (another release, or other parts)`]),
    ...(first === undefined
      ? ['  Only variable names differ. This can still change the behaviour.']
      : [
          `  first difference   ${first.at}`,
          `    in the bundle    ${first.inBundle}`,
          `    from the source  ${first.fromSource}`
        ])
  ]
}
