/** Lets the browser save a file. */
export function download(name: string, pieces: string[], type: string) {
  const href = URL.createObjectURL(new Blob(pieces, { type }))
  Object.assign(document.createElement('a'), { href, download: name }).click()
  URL.revokeObjectURL(href)
}
