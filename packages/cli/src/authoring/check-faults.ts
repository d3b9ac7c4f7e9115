// Describes the faults and the harms that the check of a release has found. The check calls the two versions 1 and 2, so each text gets
// the numbers that the network gives them.

import type { ReleaseFault, ReleaseVerdict } from '@instar/check'
import { formatCount, InstarError } from '@instar/formats'
import { toHarmName, type Harm } from '@instar/planner'

type Fault = Omit<ReleaseFault, 'kind'>
type Versions = readonly [running: number, released: number]

const shownStepsMax = 12

/** The last line of each refusal that no declaration can lift. */
export const noCheckAdvice = 'To release it anyway, add --no-check. The signers see that.'

/** Creates the error for lost data or a new crash. */
export function createRefusal(fault: Fault, source: string, versions: Versions): InstarError {
  const lines = [
    `${source} has failed its check against version ${versions[0]}, so nothing was signed.`,
    describeFault(fault, versions),
    ...formatEvidenceAndRemedy(fault, versions, ', which --json lists'),
    noCheckAdvice
  ]
  // oxlint-disable-next-line eslint-js/no-restricted-syntax -- a listing is printed line by line
  return new InstarError('UpgradeCheckFailed', lines.join('\n'), {
    detail: { isListing: true, steps: fault.steps.map(each => renumber(each, versions)) }
  })
}

/** Returns the harms of a verdict. @param prefix names the class, if the release checks several upgrades */
export function listCheckedHarms(
  { harms = [], violations = [] }: ReleaseVerdict,
  versions: Versions,
  prefix: string
): Harm[] {
  return [
    ...harms.map(({ kind, subject, text, remedy }) => ({
      name: toHarmName(kind, subject),
      text: prefix + text,
      remedy
    })),
    ...violations.map(each => ({
      name: toHarmName('check', each.kind),
      text: prefix + describeFault(each, versions),
      remedy: formatEvidenceAndRemedy(each, versions)
    }))
  ]
}

function describeFault({ text }: Fault, versions: Versions): string {
  const sentence = /^v\d\./.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1)
  return renumber(sentence, versions).replace(/\.?$/, '.')
}

function formatEvidenceAndRemedy(
  { expected, actual, remedy, steps }: Fault,
  versions: Versions,
  ofOmitted = ''
): string[] {
  const omitted = steps.length - shownStepsMax
  return [
    ...(expected === undefined ? [] : [`  expected  ${expected}`]),
    ...(actual === undefined ? [] : [`  actual    ${actual}`]),
    ...(steps.length === 0 ? [] : ['These steps reproduce it, and so does this command with --dry-run:']),
    ...(omitted > 0 ? [`  (${formatCount(omitted, 'earlier step')}${ofOmitted})`] : []),
    ...steps.slice(-shownStepsMax).map(step => `  ${renumber(step, versions)}`),
    renumber(remedy, versions)
  ]
}

function renumber(text: string, versions: Versions): string {
  return text.replace(
    /(?<=\bversion |\bv(?=[12]\.[a-z_$])|^(?:upgrade to|roll back to|introduce|withdraw|retire) )[12]\b/gi,
    digit => String(versions[Number(digit) - 1])
  )
}
