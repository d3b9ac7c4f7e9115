import { toDatabaseBinding } from '@instar/formats'

/** The minimum length of a value to redact. Shorter values, such as `true` or `8080`, would also match unrelated text. */
const lengthMin = 8
/** A message may be truncated in the middle of a secret. So a prefix of a value is redacted too, if it is at least this long. */
const prefixLength = 16

/** Replaces configuration values with `[NAME]`, in a string or in all strings nested in plain objects and arrays. */
export type Redactor = <T>(data: T) => T

/**
 * Creates a function that redacts configuration values, in case the service prints a secret by accident. It cannot find a value that the
 * code has encoded or split.
 */
export function createRedactor(values: Readonly<Record<string, string>> = {}): Redactor {
  const secrets = Object.entries(values)
    // Do not redact the addresses of endpoints or the paths of folders. They are not secret, and messages must show them.
    .filter(([name]) => !/^(endpoint|folder)\./.test(name))
    .flatMap(([name, value]) => [...new Set(listPrintedForms(value))].map(text => ({ name, text })))
    .filter(({ text }) => text.length >= lengthMin)

  function redactText(text: string): string {
    const found = secrets.flatMap(secret =>
      findOccurrences(secret.text, text).map(place => ({ ...place, name: secret.name }))
    )
    let redacted = ''
    let done = 0
    // Secret values can overlap in the text, such as two URLs for one server. Overlapping matches are replaced by one placeholder. It is
    // named after the match that starts first, or the longest of those that start at the same position.
    for (const { start, end, name } of found.sort((a, b) => a.start - b.start || b.end - a.end)) {
      if (start >= done) redacted += `${text.slice(done, start)}[${name}]`
      done = Math.max(done, end)
    }
    return redacted + text.slice(done)
  }

  function redact(data: unknown): unknown {
    if (typeof data === 'string') return redactText(data)
    if (Array.isArray(data)) return data.map(redact)
    if (typeof data !== 'object' || data === null) return data
    return Object.fromEntries(Object.entries(data).map(([key, each]) => [key, redact(each)]))
  }

  return secrets.length === 0 ? data => data : (redact as Redactor)
}

/** Returns the forms in which a value may appear in output: its individual lines, its JSON encoding and, for a URL, its password. */
function listPrintedForms(value: string): string[] {
  const database = toDatabaseBinding(value)
  if (database !== undefined) return database.password ? [...listPrintedForms(database.url), database.password] : []
  return [
    ...value.split('\n').map(line => line.trim()),
    JSON.stringify(value).slice(1, -1),
    URL.parse(value)?.password ?? ''
  ]
}

function findOccurrences(secret: string, text: string): Array<{ readonly start: number; readonly end: number }> {
  const prefix = secret.slice(0, prefixLength)
  const places = []
  for (let start = text.indexOf(prefix); start !== -1; start = text.indexOf(prefix, start + 1)) {
    let length = prefix.length
    while (length < secret.length && text[start + length] === secret[length]) length++
    places.push({ start, end: start + length })
  }
  return places
}
