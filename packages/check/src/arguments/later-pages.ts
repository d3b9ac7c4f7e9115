import { showWhole } from '../plain-values.js'
import { isError, type Answer } from '../reference/reference-object.js'
import { isList, isPlainObject, partsOf, withPart, type Accepts, type Arguments } from './parts.js'

const pagesMax = 6
const attemptsPerPage = 12

/**
 * Pages through a query as a client would, and returns the arguments of each page after the first. A contract does not say which value is
 * the cursor. So this function tries each value of an answer in each argument, and follows the call that returns most new items.
 */
export async function laterPagesOf(
  first: Arguments,
  accepts: Accepts,
  ask: (args: Arguments) => Promise<Answer>
): Promise<readonly Arguments[]> {
  const seen = new Set<string>()
  const pageAt = async (args: Arguments) => {
    const answer = await ask(args)
    const value = isError(answer) ? undefined : answer.value
    const items = (isPlainObject(value) ? Object.values(value) : [value]).filter(isList).flat()
    return { args, value, news: items.map(showWhole).filter(item => !seen.has(item)) }
  }
  const pages: Arguments[] = []
  for (let page = await pageAt(first); page.news.length > 0 && pages.length < pagesMax;) {
    const { args, value, news } = page
    for (const item of news) seen.add(item)
    const paths = [...partsOf(args).map(({ path }) => path), [args.length]]
    const candidates = cursorsIn(value).flatMap(cursor => paths.map(path => withPart(args, path, cursor)))
    const tried = await Promise.all(candidates.filter(accepts).slice(0, attemptsPerPage).map(pageAt))
    const [best] = tried.sort((a, b) => b.news.length - a.news.length)
    if (best === undefined || best.news.length === 0) break
    pages.push(best.args)
    page = best
  }
  return pages
}

/** Returns the values beside the lists of an answer, and then those in the last item of each list. */
function cursorsIn(value: unknown): readonly unknown[] {
  if (isList(value)) return cursorsIn(value.at(-1))
  if (!isPlainObject(value)) return value === undefined || value === null ? [] : [value]
  const members = Object.values(value).sort((a, b) => Number(isList(a)) - Number(isList(b)))
  return [...members.flatMap(cursorsIn), value]
}
