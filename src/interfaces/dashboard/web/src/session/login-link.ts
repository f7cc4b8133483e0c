/** The one-time code of a login link. As a fragment, it appears in no access log. */
const CODE = /^#([\w-]{12,}(~[\w.-]*)?)$/

/** Reads the code and removes it from the URL and the browser history. */
export function takeCode(): string | undefined {
  const isLogin = location.pathname === '/' || location.pathname === '/sign-in'
  const code = isLogin ? CODE.exec(location.hash)?.[1] : undefined
  if (code || location.pathname === '/sign-in') history.replaceState(null, '', '/')
  return code
}

// Pasting a link into an open tab changes only the fragment.
addEventListener('hashchange', () => {
  if (location.pathname === '/' && CODE.test(location.hash)) location.reload()
})
