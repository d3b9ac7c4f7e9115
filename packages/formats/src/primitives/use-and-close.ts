interface Closable {
  close(): Promise<void>
}

/** Runs `use` with an open resource, such as a file or a database. Closes the resource afterwards, even if `use` fails. */
export async function useAndClose<Resource extends Closable, Result>(
  resource: Resource,
  use: (resource: Resource) => Promise<Result>
): Promise<Result> {
  try {
    return await use(resource)
  } finally {
    await resource.close()
  }
}
