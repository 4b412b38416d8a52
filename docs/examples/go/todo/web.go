package main

import (
	"net"
	"net/http"
	"time"

	"example.com/greeter/todo/pb"
	"github.com/gin-gonic/gin"
	"github.com/golang-jwt/jwt/v5"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var secret = []byte("the-secret-of-the-todo-example-only")

type claims struct {
	UserID int64 `json:"user_id"`
	jwt.RegisteredClaims
}

func serveWeb(store *clientv3.Client, listener net.Listener) error {
	service := pb.NewTasksClient(dial(store, "task"))
	router := gin.Default()
	router.POST("/login", logIn)
	router.POST("/tasks", checkToken, func(c *gin.Context) {
		var task pb.Task
		if c.BindJSON(&task) != nil {
			return
		}
		task.UserId = c.GetInt64("user")

		created, err := service.Create(c, &task)
		if err != nil {
			c.AbortWithStatus(http.StatusBadGateway)
			return
		}
		c.JSON(http.StatusOK, created)
	})
	return router.RunListener(listener)
}

// logIn takes everybody for the user 7. A real project checks a password here.
func logIn(c *gin.Context) {
	user := claims{UserID: 7}
	user.ExpiresAt = jwt.NewNumericDate(time.Now().Add(time.Hour))
	c.String(http.StatusOK, must(jwt.NewWithClaims(jwt.SigningMethodHS256, user).SignedString(secret)))
}

func checkToken(c *gin.Context) {
	var user claims
	key := func(*jwt.Token) (any, error) { return secret, nil }
	if _, err := jwt.ParseWithClaims(c.GetHeader("Authorization"), &user, key, jwt.WithValidMethods([]string{"HS256"})); err != nil {
		c.AbortWithStatus(http.StatusUnauthorized)
		return
	}
	c.Set("user", user.UserID)
}
