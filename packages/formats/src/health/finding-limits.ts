// A count's findings are stored in the journal, so their number is limited. But the authors must be able to declare all losses of a report
// in one release. So the limit cuts off only findings that stop nothing, and joins losses under the prefixes that `--drops` accepts.

import { declaredLossesMax, isDeclaredLoss } from './data-count.js'
import { isBlockingFinding, ruleOf, sortFindings, type Finding } from './findings.js'

const findingsMax = 200
/** The most findings of one check that stops nothing. */
const remarksMax = 20

/** Orders the findings of a count, and limits their number. Undeclared losses come first, then declared ones, and then all others. */
export function limitFindings(findings: readonly Finding[], declared: readonly string[]): Finding[] {
  const largestFirst = findings.toSorted((a, b) => (b.amounts?.before ?? 0) - (a.amounts?.before ?? 0))
  const {
    open = [],
    accepted = [],
    remarks = []
  } = Object.groupBy(sortFindings(largestFirst), each =>
    !isBlockingFinding(each) ? 'remarks' : isDeclaredLoss(declared, each.subject) ? 'accepted' : 'open'
  )
  const shortened = [...Map.groupBy(remarks, each => each.check).values()].flatMap(shortenRemarks)
  const namesMax = Math.max(1, Math.min(findingsMax, declaredLossesMax - declared.length))
  return [...joinByPrefix(open, namesMax), ...accepted, ...shortened].slice(0, findingsMax)
}

function shortenRemarks(remarks: readonly Finding[]): readonly Finding[] {
  const [shown, [next, ...rest]] = [remarks.slice(0, remarksMax), remarks.slice(remarksMax)]
  if (next === undefined || rest.length === 0) return remarks
  return [...shown, { ...next, result: `${next.result}; likewise ${rest.length} more` }]
}

/** Joins the findings whose subjects share the longest prefixes, until at most `countMax` remain. */
function joinByPrefix(findings: readonly Finding[], countMax: number): readonly Finding[] {
  if (findings.length <= countMax) return findings
  const sorted = findings.toSorted((a, b) => (a.subject < b.subject ? -1 : 1))
  const shared = sorted.map((each, i) => {
    const previous = sorted[i - 1]
    const isAlike = previous !== undefined && ruleOf(previous).kind === ruleOf(each).kind
    return isAlike ? findSharedPrefix(previous.subject, each.subject).length : 0
  })
  const lengthMin = Math.max(1, shared.toSorted((a, b) => a - b)[countMax] ?? 0)
  const groups: Finding[][] = []
  for (const [i, each] of sorted.entries())
    if ((shared[i] ?? 0) >= lengthMin) groups.at(-1)?.push(each)
    else groups.push([each])
  return sortFindings(groups.flatMap(joinGroup))
}

function joinGroup(group: readonly Finding[]): readonly Finding[] {
  const [first, last] = [group[0], group.at(-1)]
  if (first === undefined || last === undefined || first === last) return group
  const subject = `${findSharedPrefix(first.subject, last.subject)}*`
  const result = `${group.length} names with this prefix, such as ${first.subject} (${first.result})`
  return [{ check: first.check, subject, result }]
}

/** A prefix ends before a `*` or `=`, because those have a meaning in `--drops`. */
function findSharedPrefix(one: string, other: string): string {
  const end = one.split('').findIndex((each, i) => each !== other[i] || each === '*' || each === '=')
  return end === -1 ? one : one.slice(0, end)
}
