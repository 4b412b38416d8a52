//! [`Frame`]: what all pages have around their content.

use maud::{DOCTYPE, Html, html};

use super::{Page, shorten};
use crate::{language::t, user::User};

pub(crate) struct Frame<'a> {
    /// The link of the navigation that is marked.
    pub(crate) section: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) user: Option<&'a User>,
    pub(crate) theme: &'a str,
    pub(crate) has_quorum: bool,
    /// The link and the title of each section that services have added.
    pub(crate) added: Vec<(&'static str, &'static str)>,
    /// What their searches find.
    pub(crate) search_subjects: Vec<&'static str>,
    pub(crate) search: String,
}

impl Frame<'_> {
    pub(crate) fn around(&self, page: &Page) -> Html {
        html! {
            (DOCTYPE)
            html lang=(t("en", "zh-CN")) data-theme=(self.theme) {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (page.title) " · Catena" }
                    link rel="icon" href="icon.svg";
                    link rel="stylesheet" href="console.css";
                    script type="module" src="console.js" {}
                }
                body {
                    a.skip href="#main" { (t("Skip to the content", "跳到正文")) }
                    (self.header())
                    p #offline .problem role="status" hidden {
                        (t("The console does not answer. This page shows the last known state.", "控制台无响应，以下是最后的状态。"))
                    }
                    p #kept-text .notice role="status" hidden { (t("Your text is kept below. Save it when the page is back.", "您输入的内容保留在下方，请在页面恢复后保存。")) }
                    div #interruption {}
                    template #no-answer { p.problem { (t("The console does not answer.", "控制台无响应。")) } }
                    template #maybe-applied { p.notice { (t("The change may have been made. Look at the page before you repeat it.", "变更可能已经生效。重试之前请先查看页面。")) } }
                    main #main tabindex="-1" data-live[page.is_live] {
                        div #quorum role="status" {
                            @if !self.has_quorum {
                                p.problem { (t(
                                    "This machine cannot reach a quorum of the store. Data may be out of date, and nothing can be changed.",
                                    "本机无法连接存储的法定多数。数据可能已过时，且无法变更。",
                                )) }
                            }
                        }
                        h1 { (page.title) }
                        (page.content)
                    }
                    div #toast role="status" {}
                    dialog #dialog aria-label=(t("Preview", "预览")) {
                        div #preview {}
                        form method="dialog" { button autofocus { (t("Close", "关闭")) } }
                    }
                }
            }
        }
    }

    fn header(&self) -> Html {
        let sections = [
            ("./", t("Overview", "概览")),
            ("services", t("Services", "服务")),
            ("routes", t("Routes", "路由")),
            ("keys", t("Keys and configuration", "键与配置")),
            ("traces", t("Traces", "链路")),
        ];
        let last = [("alerts", t("Alerts", "告警")), ("api", "API")];
        let sections = sections.iter().chain(&self.added).chain(&last).copied();

        let subjects = [
            &[t("Key", "键"), t("service", "服务")],
            &self.search_subjects[..],
        ]
        .concat();
        let search = subjects.join(t(", ", "、")) + t(" or trace", "或链路");
        html! {
            header {
                a.brand href="./" { img src="icon.svg" alt="" width="24" height="24"; "Catena" }
                @if self.user.is_some() {
                    a.button #namespace href="namespaces" title=(t("Namespaces", "命名空间")) { (shorten(self.namespace, 16)) " ▾" }
                }
                @if self.user.is_some_and(|user| user.reads_all) {
                    nav {
                        @for (link, title) in sections {
                            a href=(link) aria-current=[(link == self.section).then_some("page")] { (title) }
                        }
                    }
                    form role="search" action="search" {
                        input #search type="search" name="q" value=(self.search) placeholder=(search) aria-label=(search) aria-keyshortcuts="/";
                    }
                }
                button data-language=(t("zh", "en")) lang=(t("zh-CN", "en")) { (t("中文", "English")) }
                button #theme aria-label=(t("Light or dark", "浅色或深色")) title=(t("Light or dark", "浅色或深色")) { "◐" }
                @if let Some(user) = self.user.filter(|user| user.token.is_some()) {
                    form method="post" action="sign-out" {
                        button title=(user.name) {
                            (shorten(&user.name, 12)) @if user.reads_all && !user.may_change { (t(" (read only)", "（只读）")) } " · " (t("Sign out", "退出"))
                        }
                    }
                }
            }
        }
    }
}
