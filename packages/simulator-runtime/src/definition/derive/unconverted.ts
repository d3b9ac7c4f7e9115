import { probeConverters } from './differences.js'
import { listLinksRecursively, type ShapeLink } from './link.js'

/** A part of a type, with its path from that type, such as `[0].title`. */
export interface LocatedLink {
  readonly link: ShapeLink
  readonly steps: string
}

/**
 * Lists the largest parts of a type whose values pass from one version to the other as they are, because no `change(…)` converts them.
 * Without changes, that is the whole type.
 */
export function listUnconvertedParts(root: ShapeLink): LocatedLink[] {
  const seen = new Set<ShapeLink>()
  function visit(link: ShapeLink, steps: string, isCovered: boolean): LocatedLink[] {
    const nested = listLinksRecursively(link)
    // Below an `up` function, a type that differs belongs to that function, even if a sample does not show it.
    if (nested.every(each => each.change === undefined))
      return isCovered && nested.some(each => each.notes.length > 0) ? [] : [{ link, steps }]
    if (seen.has(link)) return []
    seen.add(link)
    const isComputed = probeConverters(link)
    return link.parts
      .filter(part => !isComputed(part.field))
      .flatMap(part => visit(part.link, steps + part.step, isCovered || link.change?.up !== undefined))
  }
  return visit(root, '', false)
}
