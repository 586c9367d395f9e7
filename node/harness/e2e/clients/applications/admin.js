// Uses Django's admin in Chromium: node admin.js CHROMIUM URL [SCREENSHOT]
const [executablePath, site, screenshot] = process.argv.slice(2);

require("playwright-core").chromium.launch({ executablePath, args: ["--no-proxy-server"] }).then(async (browser) => {
  const page = await browser.newPage();
  const submit = async (path, fields, button, answer) => {
    if (path) await page.goto(`${site}/admin/${path}`);
    for (const [name, value] of Object.entries(fields)) await page.fill(`[name=${name}]`, value);
    await page.getByRole("button", { name: button, exact: true }).first().click();
    await page.getByText(answer).first().waitFor();
  };
  await submit("login/", { username: "root", password: "only-for-tests" }, "Log in", "Site administration");
  const user = { username: "ada", password1: "only-for-tests", password2: "only-for-tests" };
  for (const [kind, fields, key] of [["group", { name: "ada" }, "name"], ["user", user, "username"]]) {
    await submit(`auth/${kind}/add/`, fields, "Save", "was added successfully");
    await submit(`auth/${kind}/add/`, fields, "Save", "already exists");
    await submit(`auth/${kind}/`, { q: "nobody" }, "Search", "0 results");
    await submit("", { q: "AD" }, "Search", `1 ${kind}`);
    await page.locator("#result_list").getByRole("link", { name: "ada" }).click();
    await page.locator("[id$=permissions_add_all]").click();
    await submit("", { [key]: "adam" }, "Save", "was changed successfully");
    if (screenshot) await page.screenshot({ path: screenshot });
    await page.locator("#result_list").getByRole("link", { name: "adam" }).click();
    await page.locator("a.deletelink").click();
    await submit("", {}, "Yes, I’m sure", "was deleted successfully");
  }
  await browser.close();
});
